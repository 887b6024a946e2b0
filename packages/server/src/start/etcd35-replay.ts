// Reproduces what etcd 3.5 serves after an upgrade from 3.4. etcd 3.5 rejects directory updates, including
// those that 3.4 had applied and that it replays from the WAL, and its clients continue from that state.
// Members apply one entry at a time and cannot see an upgrade ahead, so a takeover writes a snapshot of it.

import { buffer } from "node:stream/consumers";
import { EMPTY_CONF_STATE } from "@kv/raft";
import type { UnixNanos } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { ETCD_35 } from "../cluster/cluster.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { StoredState } from "../stored/stored-state.ts";
import type { BootstrapDeps } from "./context.ts";

/** Opens the storage, after writing that snapshot if etcd 3.5 dropped any update. */
export async function openAfterEtcd35(
  open: () => Promise<OpenedStorage>,
  { logger, now }: BootstrapDeps,
): Promise<OpenedStorage> {
  const opened = await open();
  const raftIndex = await snapshotUpgrade(opened, now).catch(async (error: unknown) => {
    await opened.stable.close();
    throw error;
  });
  if (raftIndex === null) return opened;
  const fields = { code: "etcd35-dropped-updates", raftIndex };
  logger.warn("etcd 3.5 dropped directory updates at its upgrade: members may have different keys", fields);
  await opened.stable.close();
  return open();
}

/** Returns the index of the snapshot that it wrote, or null if none is needed. */
async function snapshotUpgrade(
  { stable, snapshot, log }: OpenedStorage,
  now: () => UnixNanos,
): Promise<number | null> {
  const committed = log.entries.filter(({ index }) => index <= log.hardState.commit);
  const upgrade = committed.findLast((entry) => clusterVersionIn(entry) !== null);
  // If a later version follows, kvd has already served its own reading of the log.
  if (upgrade === undefined || clusterVersionIn(upgrade) !== ETCD_35) return null;

  const state = new StoredState(now, { isEtcd35: true });
  if (snapshot !== null) {
    const data = snapshot.source === undefined ? snapshot.data : await buffer(snapshot.source.read());
    state.restore({ meta: snapshot.meta, data });
  }
  for (const entry of committed) if (entry.index <= upgrade.index) state.apply(entry);
  if (state.revisedAt === null) return null;

  const { index, term } = upgrade;
  const confState = { ...EMPTY_CONF_STATE, voters: state.voters, learners: state.learners };
  const data = await buffer(state.store.freeze().encode({ pause: () => Promise.resolve() }));
  await stable.saveSnapshot({ meta: { index, term, confState }, data });
  return index;
}
