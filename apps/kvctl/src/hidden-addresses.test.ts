// Simulates a sandbox in which listing the network interfaces fails.

import type * as Os from "node:os";
import { expect, test, vi } from "vitest";
import { usableFromHere } from "./connection/usable-urls.ts";

function networkInterfaces(): never {
  throw Object.assign(new Error("A system error occurred"), { syscall: "uv_interface_addresses" });
}

vi.mock("node:os", async (importOriginal) => ({ ...(await importOriginal<typeof Os>()), networkInterfaces }));

test("filters advertised URLs even if the network interfaces cannot be listed", () => {
  const configured = ["http://192.0.2.1:2379"];

  expect(usableFromHere(["http://localhost:2379"], configured)).toBe(configured);
});
