import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { HttpResponse } from "@kv/rafthttp/http";
import { pathsOf } from "@kv/wal";
import { expect, onTestFinished, test, vi } from "vitest";
import type { FileListing } from "../../api/files-api.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { createServer } from "../../server.ts";
import { memberConfig, temporaryDirectory } from "../../../test/support/server.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";

/** Starts a member whose only segment takes several chunks. */
async function start() {
  const directory = await temporaryDirectory();
  const server = await createServer(memberConfig(directory.path), { logger: silentLogger });
  onTestFinished(async () => {
    await server.close();
    await directory[Symbol.asyncDispose]();
  });
  await server.do({ ...newRequest("PUT", "/1/k"), val: "x".repeat(900_000) });
  const shutdown = new AbortController();
  const handler = checkedHandler(server, { logger: silentLogger, shutdown: shutdown.signal });
  const get = async (url: string) => handler(fakeRequest("GET", url));
  const { raftIndex } = server;
  const listing: FileListing = JSON.parse(await bodyOf(await get("/kv/files")));
  const { name } = listing.segments[0]!;
  const download = (file = name, member: string = server.id) => get(`/kv/files/${file}?member=${member}`);
  const path = join(pathsOf(directory.path).wal, name);
  return { server, raftIndex, listing, get, download, path, shutdown };
}

function chunksOf({ body }: HttpResponse) {
  return body as AsyncGenerator<Uint8Array>;
}

async function readAll(chunks: AsyncIterable<Uint8Array>) {
  const parts = [];
  for await (const chunk of chunks) parts.push(chunk);
  return Buffer.concat(parts);
}

test("lists and streams the written WAL, whatever other readers do, and only listed names", async () => {
  const { server, raftIndex, listing, get, download, path } = await start();
  const segments = [{ name: "0000000000000000-0000000000000000.wal", sizeBytes: expect.any(Number) }];
  expect(listing).toEqual({ member: server.id, commit: expect.any(Number), snapshots: [], segments });
  expect(listing.commit).toBeGreaterThanOrEqual(raftIndex);

  const stalled = chunksOf(await download());
  expect(stalled).toHaveProperty("reservedBytes", (await stalled.next()).value.length);
  const copies = await Promise.all([1, 2, 3].map(async () => readAll(chunksOf(await download()))));
  for (const copy of copies) {
    expect(copy.length).toBeGreaterThanOrEqual(listing.segments[0]!.sizeBytes);
    expect(copy.equals(readFileSync(path).subarray(0, copy.length))).toBe(true);
  }

  for (const name of ["x.wal", `..%5Cwal%5C${segments[0]!.name}`, `${segments[0]!.name}%00`, ".lock"])
    expect((await download(name)).status, name).toBe(404);
  expect(JSON.parse(await bodyOf(await download(undefined, "abc")))).toMatchObject({ errorCode: 101 });
  expect((await get(`/kv/files/${segments[0]!.name}`)).status).toBe(400);

  await vi.waitFor(async () => {
    const { members } = JSON.parse(await bodyOf(await get("/kv/members")));
    expect(members[0].historyStart.filesMs).toBeGreaterThan(0);
    expect(Math.abs(members[0].historyStart.filesMs - members[0].historyStart.changeLogMs)).toBeLessThan(2);
  }, 30_000);
}, 60_000);

test("a download fails, and never ends early, after a truncation, a purge or a shutdown", async () => {
  const { download, path, shutdown } = await start();
  // Truncate a copy, because the member's next write would extend its own file again.
  const truncate = () => {
    const head = readFileSync(path).subarray(0, 300_000);
    rmSync(path);
    writeFileSync(path, head);
  };
  const interruptions = [truncate, () => rmSync(path), () => shutdown.abort()];
  const downloads = await Promise.all(interruptions.map(async () => chunksOf(await download())));
  for (const chunks of downloads) await chunks.next();
  for (const [at, interrupt] of interruptions.entries()) {
    interrupt();
    await expect(readAll(downloads[at]!)).rejects.toThrow(at < 2 ? "cannot be read" : "aborted");
  }
});

test("a member without a data directory serves no files", async () => {
  await using server = await startedServer();
  const get = async (url: string) =>
    JSON.parse(await bodyOf(await checkedHandler(server)(fakeRequest("GET", url))));
  expect(await get("/kv/files")).toMatchObject({ errorCode: 605 });
  expect((await get("/kv/features")).features).not.toContain("files");
});
