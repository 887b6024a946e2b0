// etcd 3.5 refuses updates of directories, also those that 3.4 had carried out and that it finds in the log after the upgrade.
// Its clients have gone on from there. Members apply entry by entry and cannot see an upgrade coming, so a directory that is
// taken over gets a snapshot of what etcd 3.5 made of those entries.

import { EMPTY_CONF_STATE, type Entry } from "@kv/raft";
import type { UnixNanos } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { ETCD_35, VERSION_PATH } from "../cluster/cluster.ts";
import type { Logger } from "../logger.ts";
import { summarize } from "../stored/entry-summary.ts";
import { StoredState } from "../stored/stored-state.ts";

const VERSION_BYTES = Buffer.from(VERSION_PATH);

/** Opens the storage, with that snapshot where it makes a difference. */
export async function openSettled(
  open: () => Promise<OpenedStorage>,
  { logger, now }: { readonly logger: Logger; readonly now: () => UnixNanos },
): Promise<OpenedStorage> {
  const found = await open();
  try {
    const raftIndex = await settleUpgrade(found, now);
    if (raftIndex === null) return found;
    logger.warn(
      "at its upgrade etcd 3.5 has left out earlier updates of directories. The keys stay as it has served them, and its members may have had different ones: " +
        "give kvctl data inspect the directories of all. If they differ, keep one with --force-new-cluster, and add the others anew",
      { raftIndex },
    );
  } catch (error) {
    await found.stable.close();
    throw error;
  }
  await found.stable.close();
  return open();
}

/** Resolves with the index of the snapshot that it has written; null: none is needed. */
async function settleUpgrade(found: OpenedStorage, now: () => UnixNanos): Promise<number | null> {
  const { stable, snapshot, log } = found;
  const committed = log.entries.filter(({ index }) => index <= log.hardState.commit);
  const upgrade = committed.findLast((entry) => versionOf(entry) !== null);
  // Behind it stands another version once the members of kvd have served what they made of the log.
  if (upgrade === undefined || versionOf(upgrade) !== ETCD_35) return null;

  const state = new StoredState(now, { isEtcd35: true });
  if (snapshot !== null) {
    const data = snapshot.source === undefined ? snapshot.data : await whole(snapshot.source.read());
    state.restore({ meta: snapshot.meta, data });
  }
  for (const entry of committed) if (entry.index <= upgrade.index) state.apply(entry);
  if (state.revisedAt === null) return null;

  const { index, term } = upgrade;
  const confState = { ...EMPTY_CONF_STATE, voters: state.voters, learners: state.learners };
  const data = await whole(state.store.freeze().encode({ pause: () => Promise.resolve() }));
  await stable.saveSnapshot({ meta: { index, term, confState }, data });
  return index;
}

/** The cluster version that an entry sets; null for all others. */
function versionOf(entry: Entry): string | null {
  const { data } = entry;
  if (data === null || !Buffer.from(data.buffer, data.byteOffset, data.length).includes(VERSION_BYTES))
    return null;
  const summary = summarize(entry);
  if (summary.kind !== "request") return null;
  const { method, path, val } = summary.request;
  return method === "PUT" && path === VERSION_PATH ? val : null;
}

async function whole(chunks: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}
