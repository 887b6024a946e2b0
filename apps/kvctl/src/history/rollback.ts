// `rollback` applies a past state. Its writes are new events, so watches and fencing tokens stay valid.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { expires, planChanges } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import { reconcile } from "../apply/reconcile.ts";
import { isWithin, parentOf, parentsOf } from "../tree/key-path.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import { failure } from "../errors/kvctl-error.ts";
import { wasExpiring } from "./past.ts";
import { readPast, subtreeOf } from "./sources.ts";
import { hasListings } from "../tree/read-tree.ts";
import { VERSION_KEY } from "../tree/version-key.ts";

/** Runs `kvctl rollback`. */
export async function rollBack(call: Call): Promise<void> {
  const { printer } = call;
  const { root } = subtreeOf(call);
  printer.outliveReader();
  const past = await readPast(call, "to");
  await using session = await call.connect({ lists: true, writes: true });
  const current = await probe(session, root);
  if (current.kind === "directory") await checkPermanent(session, root);
  // A single key, or a deleted directory without keys, is restored within its parent, whose other keys are kept.
  const isSingle =
    current.kind === "file" ||
    typeof past.nodes.get("")?.value === "string" ||
    (current.kind === "missing" && past.entries.length === 1);
  const directory = isSingle ? parentOf(root) : root;
  const name = root.slice(directory.length);
  const entries = new Map(
    past.entries.map((entry) => [name + entry.key, { ...entry, key: name + entry.key }]),
  );
  entries.delete("");
  entries.delete(VERSION_KEY);
  const keeps = (key: string): boolean =>
    !isWithin(key, name) || wasExpiring(past.nodes, key.slice(name.length));

  const plan = (live: ReadonlyMap<string, Node>): Change[] => {
    if (past.nodes.size === 0 && live.size === 0)
      throw failure(`${root} did not exist at index ${past.index}, and has no keys now`);
    const wanted = new Map(entries);
    for (const key of entries.keys()) {
      if (expires(live.get(key)))
        printer.warn(`${directory}${key} is not restored, because it now has a TTL or lease`);
      if ([...parentsOf(key), key].some((path) => expires(live.get(path)))) wanted.delete(key);
    }
    return planChanges(live, wanted, { prune: true, prunesEmpty: true, keeps });
  };

  const [clusterId] = session.clusterIds.values();
  if (past.clusterId !== null && clusterId !== undefined && past.clusterId !== clusterId)
    printer.warn(`the files are of cluster ${past.clusterId}, but the endpoints belong to ${clusterId}`);
  // The writes are conditional on the read, so an index between the two has exactly the values that they replace.
  let undoIndex: number | undefined;
  const beforeFirstWrite = async (): Promise<void> => {
    undoIndex = (await probe(session, root)).index;
  };
  try {
    await reconcile(call, session, { directory, entries, plan, beforeFirstWrite });
  } finally {
    if (undoIndex !== undefined) printer.note(`undo with --to ${undoIndex}`);
  }
}

/** @throws {KvctlError} if the directory has a TTL, with which the restored keys would expire */
async function checkPermanent({ client, signal }: Session, root: string): Promise<void> {
  const options = { stale: false, signal };
  const [node] = (await hasListings(client, signal))
    ? await client.keys.getMany([`${root}/`], options)
    : [(await client.keys.find(`${root}/`, options))?.node];
  if (expires(node ?? undefined))
    throw failure(`${root} now has a TTL; remove it with updatedir, and run the command again`);
}

/** Returns the store index, and what `root` is now. It reads below `root`, to avoid listing a directory. */
async function probe(
  { client, signal }: Session,
  root: string,
): Promise<{ index: number; kind: "file" | "directory" | "missing" }> {
  try {
    const { etcdIndex } = await client.keys.get(root + VERSION_KEY, { quorum: true, signal });
    return { index: etcdIndex, kind: "directory" };
  } catch (error) {
    if (!(error instanceof EtcdError) || error.index === null) throw error;
    const { index, errorCode, etcdCause } = error;
    if (errorCode === EtcdErrorCode.NotDirectory) return { index, kind: "file" };
    if (errorCode !== EtcdErrorCode.KeyNotFound) throw error;
    // The cause is the first missing key of the path.
    return { index, kind: etcdCause.endsWith(VERSION_KEY) ? "directory" : "missing" };
  }
}
