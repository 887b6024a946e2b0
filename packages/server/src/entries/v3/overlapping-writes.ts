// Rejects a branch of a v3 transaction that may write a key twice.
//
// etcd misses two overlaps, and so does this: a delete without an end, and a delete in a nested transaction that
// follows the nested put. So each write has a rank, and a put conflicts only with a delete of a lower rank. The branch's
// own deletes come first, then each nested transaction, and then the branch's own puts.

import { compareText } from "@kv/shared/byte-strings";
import type { KeyRange, RequestOp } from "@kv/store/internal";
import { etcdV3Error } from "../../errors/v3-error.ts";

/** The keys that a branch may put and the ranges that it may delete, in the order of their ranks. */
interface Writes {
  readonly puts: Map<string, number>;
  readonly deletes: [range: KeyRange, rank: number][];
}

/** @throws {V3Error} If a key may be put twice, or both put and deleted. */
export function checkOverlaps(branch: readonly RequestOp[]): Writes {
  const writes: Writes = { puts: new Map(), deletes: [] };
  const { puts, deletes } = writes;
  let rank = 1;
  const addPut = (key: string): void => {
    if (puts.has(key)) throw etcdV3Error("duplicate-key");
    puts.set(key, rank);
  };
  for (const { requestDeleteRange: range } of branch) if (range !== undefined) deletes.push([range, 0]);
  for (const { requestTxn } of branch) {
    if (requestTxn === undefined) continue;
    const [success, failure] = [checkOverlaps(requestTxn.success), checkOverlaps(requestTxn.failure)];
    for (const key of new Set([...success.puts.keys(), ...failure.puts.keys()])) addPut(key);
    for (const [range] of [...success.deletes, ...failure.deletes]) deletes.push([range, rank]);
    rank++;
  }
  for (const { requestPut } of branch) if (requestPut !== undefined) addPut(requestPut.key);
  if (branch.length > 1 && deletes.length > 0 && putsDeletedKey(writes, rank))
    throw etcdV3Error("duplicate-key");
  return writes;
}

/** Sorts the keys, because comparing each put with each delete takes seconds for 10,000 operations. */
function putsDeletedKey({ puts, deletes }: Writes, lastRank: number): boolean {
  const keys = [...puts.keys()].toSorted(compareText);
  const deleteRanks = new Uint32Array(keys.length).fill(lastRank);
  for (const [{ key, rangeEnd }, rank] of deletes.toReversed())
    deleteRanks.fill(rank, countBelow(keys, key), countBelow(keys, rangeEnd || `${key}\0`));
  return keys.some((key, at) => deleteRanks[at]! < puts.get(key)!);
}

function countBelow(sortedKeys: readonly string[], key: string): number {
  let [low, high] = [0, sortedKeys.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareText(sortedKeys[middle]!, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
