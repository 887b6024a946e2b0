import { ErrorCode, EtcdError } from "@kv/store";
import { expect, test, vi } from "vitest";
import { LAST_BACKUP_PATH } from "../../../maintenance/backups.ts";
import { load } from "../../../../test/support/etcd-snapshot.ts";
import type { MemoryHolder } from "../../../memory/memory-holder.ts";
import { V3Client } from "../../../../test/support/http/v3-client.ts";

const PATH = "/maintenance/snapshot";

test.each([true, false])(
  "with quorum %s, a snapshot is audited, and counts as a backup only with quorum",
  async (hasQuorum) => {
    const { v3, root } = await V3Client.withUsers();
    const { server } = v3.api;
    await v3.post("/kv/put", { key: "/a", value: "x".repeat(1_000_000) }, root);
    if (!hasQuorum)
      vi.spyOn(server, "readBarrier").mockRejectedValueOnce(
        new EtcdError(ErrorCode.RaftInternal, "timed out", 0),
      );

    const first = await v3.post(PATH, {}, root);

    const blobs = [first, ...first["more"]].map(({ result }) => Buffer.from(result.blob, "base64"));
    expect(load(Buffer.concat(blobs)).store.peek("/1/a")).toHaveLength(1_000_000);
    expect(Number(first["result"].remaining_bytes)).toBe(Buffer.concat(blobs.slice(1, -1)).length);
    expect(blobs.filter(({ length }) => length > 131_072)).toEqual([]);
    expect(v3.records.at(-1)).toMatchObject({ user: "root", operation: `POST /v3${PATH}`, outcome: "ok" });
    await v3.post("/kv/put", { key: "/after-the-record" }, root);
    expect(server.peek(LAST_BACKUP_PATH) !== null).toBe(hasQuorum);
  },
);

test("an open snapshot reports its memory and excludes another one, until its client leaves or stalls", async () => {
  const v3 = await V3Client.start();
  const open = async () =>
    (await v3.handler(v3.requestOf(PATH, "{}"))).body as AsyncIterable<string> & MemoryHolder;
  await v3.post("/kv/put", { key: "/a", value: "x".repeat(100_000) });
  await (await open())[Symbol.asyncIterator]().return?.();

  const body = await open();
  const chunks = body[Symbol.asyncIterator]();
  await chunks.next();
  await v3.post("/kv/put", { key: "/a" });
  expect(body.retainedBytes).toBeGreaterThan(100_000);
  expect(body.resultBytes).toBeGreaterThan(0);
  expect(await v3.post(PATH, {})).toMatchObject({ status: 429 });

  v3.api.clock.advance(60_000);
  expect((await chunks.next()).value).toContain("kv: the backup was aborted");
  expect([body.retainedBytes, body.resultBytes]).toEqual([0, 0]);
  expect(await v3.post(PATH, {})).toMatchObject({ status: 200 });
});
