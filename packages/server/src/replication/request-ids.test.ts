// A member recognizes its own requests by ID, so they must differ from those of its earlier runs in the raft
// log.

import { EntryType } from "@kv/raft";
import { expect, test } from "vitest";
import { nodeFileSystem, pathsOf, readLog } from "@kv/wal";
import { decodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import { memberConfig, ManualClock, startSingle, temporaryDirectory } from "../../test/support/server.ts";

test("does not reuse request IDs after a restart with the same clock time", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  for (let start = 0; start < 2; start++) {
    const { server } = await startSingle(config, new ManualClock());
    await server.do(newRequest("PUT", `/1/start-${start}`));
    await server.close();
  }

  const log = { at: { index: 0, term: 0 }, fileSystem: nodeFileSystem };
  const { entries } = await readLog(pathsOf(directory.path).wal, log);
  const ids = entries
    .filter(({ type, data }) => type === EntryType.Normal && data !== null)
    .map(({ data }) => decodeRequest(data ?? new Uint8Array()))
    .flatMap((request) =>
      request === null || request.method === "SYNC" ? [] : [`${request.idHigh}-${request.idLow}`],
    );
  expect(ids.length).toBeGreaterThan(3);
  expect(new Set(ids).size).toBe(ids.length);
});
