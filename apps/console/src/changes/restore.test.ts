import { afterEach, expect, test, vi } from "vitest";
import { restore, stepsOf } from "./revert.ts";

afterEach(() => void vi.unstubAllGlobals());

test("a transaction requires each key to be unchanged since it was read", async () => {
  const nodes = ["/a", "/b"].map((key, at) => ({ key, value: "2", createdIndex: 1, modifiedIndex: 5 + at }));
  const events = nodes.map((node) => ({ action: "set", node, prevNode: { ...node, value: "1" } }));
  const transactions: unknown[] = [];
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  vi.stubGlobal("fetch", async (_: string, { body }: { body: string | null }) => {
    if (body === null) return Response.json({});
    const transaction = JSON.parse(body);
    if (!transaction.writes?.length) return Response.json({ ok: true, index: 6, reads: nodes, writes: [] });
    transactions.push(transaction);
    return Response.json({ errorCode: 101, message: "Compare failed" }, { status: 412 });
  });

  const restored = restore(stepsOf(events, nodes, "before"), new AbortController().signal);

  await expect(restored).rejects.toMatchObject({ errorCode: 101 });
  expect(transactions).toMatchObject([
    {
      checks: [
        { key: "/a", modifiedIndex: 5 },
        { key: "/b", modifiedIndex: 6 },
      ],
    },
  ]);
});
