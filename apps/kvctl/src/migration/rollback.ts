// Tracks the keys that `to-v3` writes before the switch, so that they can be removed if it fails. Otherwise
// the next attempt would treat a key since deleted from v2 as a v3 client's key, and resurrect it.

import type { V3Keys, V3Node, V3Snapshot, WriteOptions } from "@kv/gateway/internal";
import { servesMigrated } from "./safety-checks.ts";

export class CopyRollback {
  #before: V3Snapshot | null = null;
  /**
   * The revisions of this migration's writes. A key at another revision belongs to another writer, even if
   * its value is equal.
   */
  readonly #revisions = new Set<number>();

  /** Records the state of v3 before the first write. */
  begin(before: V3Snapshot): void {
    this.#before = before;
  }

  add(revision: number): void {
    this.#revisions.add(revision);
  }

  /**
   * Removes the copies that are unchanged, unless gateways serve them from an earlier migration. Call it
   * after the migration has ended; by then v3 clients or prematurely started gateways may be writing the same
   * keys.
   *
   * @throws {GatewayError} E_ETCD, or E_MOVE if another migration or a concurrent write interferes
   */
  async remove(v3: V3Keys, onWritten: WriteOptions["onWritten"]): Promise<void> {
    const before = this.#before;
    if (before === null || this.#revisions.size === 0 || servesMigrated(before)) return;
    await using migration = await v3.begin();
    const found = await v3.read();
    // The switch may have succeeded even though its response was lost.
    if (found.switchedAt !== before.switchedAt) return;
    const isOwn = ({ path, revision, isImplied }: V3Node): boolean =>
      this.#revisions.has(revision) && isImplied !== true && !isFromV3Client(path, before);
    await v3.remove([...found.nodes.values()].filter(isOwn), { move: migration, onWritten });
  }
}

/** Reports whether a v3 client had written this key before the migration. */
function isFromV3Client(path: string, before: V3Snapshot): boolean {
  const old = before.nodes.get(path);
  return old !== undefined && !isCopied(old, before);
}

/** Reports whether a node is left over in v3 from before a rollback to v2. */
export function isCopied({ revision }: V3Node, { isMoved, servesV2, switchedAt }: V3Snapshot): boolean {
  return isMoved && servesV2 && revision <= switchedAt;
}
