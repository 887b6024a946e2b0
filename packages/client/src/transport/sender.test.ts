import { expect, test } from "vitest";
import { Client } from "../client.ts";
import type { Transport } from "./transport.ts";

const notFound = () => ({ status: 404, header: () => null, body: (async function* () {})() });

test.each([
  [{ reportsSending: true }, false],
  [{}, true],
] as const)(
  "a write that fails before onSending, on a transport with %j, has outcomeUnknown %j",
  async (flags, outcomeUnknown) => {
    const transport: Transport = {
      ...flags,
      send: ({ method }) =>
        method === "GET" ? Promise.resolve(notFound()) : Promise.reject(new Error("reset")),
      close: () => Promise.resolve(),
    };
    await using client = new Client({ transport, rounds: 1 });

    await expect(client.keys.create("/a", "1")).rejects.toMatchObject({ outcomeUnknown });
  },
);
