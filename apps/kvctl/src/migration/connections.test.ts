import type { Client } from "@kv/client";
import type { MovedNode } from "@kv/gateway/moving";
import { expect, test } from "vitest";
import { removeNodes } from "./sides.ts";

test("when a removal is refused, no other one begins, and those on their way have ended", async () => {
  const refusal = new Error("the user may not do that");
  const begun: string[] = [];
  let ended = 0;
  const remove = async (key: string): Promise<void> => {
    begun.push(key);
    await new Promise((resolve) => setTimeout(resolve, key === "/0" ? 0 : 20));
    ended++;
    if (key === "/0") throw refusal;
  };
  const client = { keys: { delete: remove } } as unknown as Client;
  const nodes = Array.from({ length: 50 }, (_, i): MovedNode => ({
    path: `/1/${i}`,
    value: "x",
    expiration: null,
  }));

  await expect(removeNodes(client, nodes)).rejects.toBe(refusal);

  expect(begun).toHaveLength(10);
  expect(ended).toBe(10);
});
