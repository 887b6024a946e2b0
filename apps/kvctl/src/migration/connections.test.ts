import type { Client } from "@kv/client";
import type { MigrationNode } from "@kv/gateway/internal";
import { expect, test } from "vitest";
import { removeNodes } from "./connections.ts";

test("after a failed delete, starts no more and waits for those in flight", async () => {
  const denial = new Error("the user may not do that");
  const begun: string[] = [];
  let ended = 0;
  const remove = async (key: string): Promise<void> => {
    begun.push(key);
    await new Promise((resolve) => setTimeout(resolve, key === "/0" ? 0 : 20));
    ended++;
    if (key === "/0") throw denial;
  };
  const client = { keys: { delete: remove } } as unknown as Client;
  const nodes = Array.from({ length: 50 }, (_, i): MigrationNode => ({
    path: `/1/${i}`,
    value: "x",
    expiration: null,
  }));

  await expect(removeNodes(client, nodes)).rejects.toBe(denial);

  expect(begun).toHaveLength(10);
  expect(ended).toBe(10);
});
