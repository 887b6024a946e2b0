// A lagging member applies what it has missed while it waits at the read barrier. These reads must see the result.

import { expect, test, vi } from "vitest";
import { V3Client } from "../../../test/support/http/v3-client.ts";

/** Runs `change` during the next read barrier. */
function catchUpWith({ api: { server } }: V3Client, change: () => Promise<unknown>): void {
  vi.spyOn(server, "readBarrier").mockImplementationOnce(async () => void (await change()));
}

test("a transaction is linearizable unless all of its ranges are serializable", async () => {
  const v3 = await V3Client.start();
  const read = async (serializable: boolean) => {
    const success = [
      { request_range: { key: "/b", serializable: true } },
      { request_range: { key: "/a", serializable } },
    ];
    return (await v3.post("/kv/txn", { success }))["responses"][1].response_range.count;
  };
  catchUpWith(v3, () => v3.post("/kv/put", { key: "/a" }));

  expect([await read(true), await read(false)]).toEqual([undefined, "1"]);
});

test("a waiter does not get the lock if the member learns that its lease was revoked", async () => {
  const v3 = await V3Client.start();
  const lock = (lease: number) => v3.post("/lock/lock", { name: btoa("job"), lease });
  for (const ID of [1, 2]) await v3.post("/lease/grant", { ID, TTL: 600 });
  await lock(1);
  const waiting = lock(2);
  await vi.waitFor(() => expect(v3.api.server.v3.keys.get("job/2")).not.toBeNull(), { timeout: 10_000 });
  catchUpWith(v3, () => v3.post("/lease/revoke", { ID: 2 }));

  await v3.post("/lock/unlock", { key: "job/1" });

  expect(await waiting).toMatchObject({ message: "mutex: session is expired" });
});
