// Checks that deprecated names still work at run time. `pnpm api check` covers their types.

import { expect, test } from "vitest";
import * as api from "./index.ts";

const closed = (): Promise<void> => Promise.resolve();

test("deprecated exports are aliases of their replacements", () => {
  expect(api.checkIdentity).toBe(api.checkServerIdentity);
});

test.each([
  [{ reportsSending: true }, false],
  [{ tellsSending: true }, false],
  [{}, true],
] as const)(
  "a write that fails before onSending, on a transport with %j, has outcomeUnknown %j",
  async (flags, outcomeUnknown) => {
    const transport: api.Transport = {
      ...flags,
      send: () => Promise.reject(new Error("reset")),
      close: closed,
    };
    await using client = new api.Client({ transport, rounds: 1 });

    await expect(client.keys.create("/a", "1")).rejects.toMatchObject({ outcomeUnknown });
  },
);
