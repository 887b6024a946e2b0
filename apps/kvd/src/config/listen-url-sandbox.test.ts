// Tests for a sandbox that does not let the process list its network interfaces.

import type * as Os from "node:os";
import { expect, test, vi } from "vitest";
import { isListenedAt } from "./listen-url.ts";

function networkInterfaces(): never {
  const details = { code: "ERR_SYSTEM_ERROR", errno: 97, syscall: "uv_interface_addresses" };
  throw Object.assign(new Error("A system error occurred"), details);
}

vi.mock("node:os", async (importOriginal) => ({ ...(await importOriginal<typeof Os>()), networkInterfaces }));

test("isListenedAt returns null if the result depends on interfaces that it cannot list", () => {
  const everywhere = ["http://0.0.0.0:2380"];

  expect(isListenedAt("http://192.0.2.1:2380", everywhere)).toBeNull();
  expect(isListenedAt("http://192.0.2.1:2390", everywhere)).toBe(false);
  expect(isListenedAt("http://127.0.0.2:2380", everywhere)).toBe(true);
  expect(isListenedAt("http://a:2380", everywhere)).toBe(true);
  expect(isListenedAt("http://192.0.2.1:2380", ["http://192.0.2.1:2380"])).toBe(true);
});
