// Visits the nodes of a read. Large directories are walked round-robin, one slice per event-loop iteration,
// so that searching a million keys does not block other requests.

import {
  ErrorCode,
  EtcdError,
  type Listing,
  type ListingSink,
  type NodeExtern,
  type StoreEvent,
} from "@kv/store";

/** Visits files and directories. The requested node comes first, with the name "". */
export interface NodeVisitor {
  /** `value` is null for a directory. */
  node(name: string, value: string | null): void;
  /** Called at the end of the current directory. */
  leave?(): void;
  /** Polled between slices. Returns true to stop early. */
  isDone?(): boolean;
  /** Returns the memory of the results so far, if it grows with the directory. */
  sizeBytes?(): number;
}

const ABORTED_MESSAGE = "the connection closed before all keys were read";

/** Runs one slice of one walk per event-loop iteration. */
export class Walker {
  readonly #defer: (callback: () => void) => void;
  #lastYield: Promise<void> = Promise.resolve();

  constructor(defer: (callback: () => void) => void = setImmediate) {
    this.#defer = defer;
  }

  /**
   * Resolves when all nodes were visited or the visitor is done.
   *
   * @throws {EtcdError} 300 on disconnect or shutdown, so that a partial result does not look complete.
   */
  async walk(read: StoreEvent | Listing, visitor: NodeVisitor, signal: AbortSignal): Promise<void> {
    if (!("slices" in read)) {
      visitExtern(read.node, "", visitor);
      return;
    }
    const sink: ListingSink = {
      file: (name, { value }) => visitor.node(name, value),
      enter: (name) => visitor.node(name, null),
      leave: () => visitor.leave?.(),
    };
    for (const _ of read.slices(sink)) {
      if (visitor.isDone?.() === true) return;
      if (signal.aborted) throw new EtcdError(ErrorCode.RaftInternal, ABORTED_MESSAGE, 0);
      await this.#yield();
    }
  }

  #yield(): Promise<void> {
    const yielded = this.#lastYield.then(() => new Promise<void>((resolve) => this.#defer(resolve)));
    this.#lastYield = yielded;
    return yielded;
  }
}

/** Recursion is safe here: an eagerly copied tree is small and has limited depth. */
function visitExtern(node: NodeExtern, name: string, visitor: NodeVisitor): void {
  if (!node.dir) {
    visitor.node(name, node.value ?? "");
    return;
  }
  visitor.node(name, null);
  for (const child of node.nodes ?? [])
    visitExtern(child, child.key.slice(child.key.lastIndexOf("/") + 1), visitor);
  visitor.leave?.();
}
