// Cluster versions from 100 up belong to later data formats. No flag may let this release start on them.

import { EMPTY_CONF_STATE, EntryType, parseNodeId } from "@kv/raft";
import { Store } from "@kv/store";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { createStorage } from "@kv/wal/internal";
import { buffer } from "node:stream/consumers";
import { describe, expect, test } from "vitest";
import { NAMESPACES } from "../cluster/cluster.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import { memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";

const ID = parseNodeId("a");
const VERSION = "100.5.0";
const FIELDS = { code: "newer-kvd-required", clusterVersion: VERSION };
const SET_VERSION = { ...newRequest("PUT", VERSION_PATH), val: VERSION };

async function writeVersion(dataDir: string, where: string): Promise<void> {
  const metadata = { nodeId: ID, clusterId: ID };
  const { stable } = await createStorage(pathsOf(dataDir), { fileSystem: nodeFileSystem, metadata });
  const isSnapshot = where === "a snapshot";
  const entry = {
    type: EntryType.Normal,
    term: 1,
    index: 1,
    data: isSnapshot ? null : encodeRequest(SET_VERSION),
  };
  const hardState = { term: 1, vote: ID, commit: where === "an uncommitted entry" ? 0 : 1 };
  await stable.save({ hardState, entries: [entry], snapshot: null, mustSync: true });
  if (isSnapshot) {
    const store = new Store({ namespaces: NAMESPACES, now: () => 0n });
    store.set(VERSION_PATH, { dir: false, value: VERSION, expiration: null, refresh: false });
    const data = await buffer(store.freeze().encode({ pause: () => Promise.resolve() }));
    const confState = { ...EMPTY_CONF_STATE, voters: [ID] };
    await stable.saveSnapshot({ meta: { index: 1, term: 1, confState }, data });
  }
  await stable.close();
}

describe.each(["a snapshot", "a committed entry", "an uncommitted entry"])("version 100 in %s", (where) => {
  test("stops the start with every flag, and releases the directory lock", async () => {
    await using directory = await temporaryDirectory();
    await writeVersion(directory.path, where);

    for (const flags of [{}, { takeOverV3Data: true }, { etcd3Peers: true }, { forceNewCluster: true }]) {
      const start = startSingle(memberConfig(directory.path, flags));
      await expect(start).rejects.toMatchObject({ code: "E_VERSION", fields: FIELDS });
    }
  });
});

test("a running member stops when version 100 is committed, even with takeOverV3Data", async () => {
  await using directory = await temporaryDirectory();
  const { server } = await startSingle(memberConfig(directory.path, { takeOverV3Data: true }));

  void Promise.allSettled([server.do(SET_VERSION)]); // the entry that stops the member gets no response

  await expect(server.stopped).rejects.toMatchObject({ cause: { fields: FIELDS } });
  await server.close();
});
