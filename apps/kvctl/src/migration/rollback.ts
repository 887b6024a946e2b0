// What a move to v3 has written there before gateways were switched. If it fails, that has to go again: at the next try a key
// that v2 has lost meanwhile would be taken for one of v3 software, and come back.

import type { V3Keys, V3Node, V3Picture, WriteOptions } from "@kv/gateway/moving";
import { servesMoved } from "./losses.ts";

export class Copies {
  #before: V3Picture | null = null;
  /** When they were written. What has another revision is somebody else's, even with the same value. */
  readonly #revisions = new Set<number>();

  /** `before`: as v3 is when the first of them is written. */
  begin(before: V3Picture): void {
    this.#before = before;
  }

  /** Tells of the revision of a change. */
  add(revision: number): void {
    this.#revisions.add(revision);
  }

  /**
   * Removes what is still as it was written, unless it belongs to an earlier move that gateways serve. To be called when the
   * move has ended: clients of gateways that were started too early, and v3 software, may write the same keys by then.
   *
   * @throws {GatewayError} E_ETCD; E_MOVE when somebody else moves keys, or writes one just now
   */
  async remove(v3: V3Keys, onWritten: WriteOptions["onWritten"]): Promise<void> {
    const before = this.#before;
    if (before === null || this.#revisions.size === 0 || servesMoved(before)) return;
    await using move = await v3.begin();
    const found = await v3.read();
    // The switch may have succeeded although its answer was lost.
    if (found.switchedAt !== before.switchedAt) return;
    const isOwn = ({ path, revision, isImplied }: V3Node): boolean =>
      this.#revisions.has(revision) && isImplied !== true && !isOfOthers(path, before);
    await v3.remove([...found.nodes.values()].filter(isOwn), { move, onWritten });
  }
}

/** Whether v3 software has had a key there. */
function isOfOthers(path: string, before: V3Picture): boolean {
  const old = before.nodes.get(path);
  return old !== undefined && !isCopied(old, before);
}

/** Whether a node is in v3 because everything was copied when gateways went back to v2. */
export function isCopied({ revision }: V3Node, { isMoved, servesV2, switchedAt }: V3Picture): boolean {
  return isMoved && servesV2 && revision <= switchedAt;
}
