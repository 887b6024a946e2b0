// Visits the keys below a directory for the console's routes, with the caller's permissions and within the memory
// budget for readers.

import { clientIdentity } from "@kv/http/internal/runtime";
import { ErrorCode, EtcdError, type NodeExtern } from "@kv/store";
import type { Server } from "../../api/server-api.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { closeRead, walkNodes } from "../../streams/node-walk.ts";
import { Pacer } from "../../streams/pacer.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { cleanKey, storePath } from "../routing/coding.ts";
import type { ReaderBudget } from "../call/reader-budget.ts";

/** Values are cut to this length in tables. */
export const PREVIEW_UNITS = 200;

/** Selects and receives the nodes of a read. */
export interface NodeVisitor {
  readonly recursive: boolean;
  readonly sorted?: boolean;
  /** Receives the requested node, and then its descendants, depth first. Their keys are store paths. */
  node(node: NodeExtern, isRequested: boolean): void;
  /** Polled between slices. Returns true to stop early. */
  isDone?(): boolean;
}

/** Reads the server's local state. Concurrent reads share one time slice per event-loop iteration. */
export class KeyReader {
  readonly #server: Server;
  readonly #readers: ReaderBudget;
  readonly #pacer = new Pacer();

  constructor(server: Server, readers: ReaderBudget) {
    this.#server = server;
    this.#readers = readers;
  }

  /**
   * Visits a key, or the root for "", and returns the store index of the read.
   *
   * @throws {EtcdError} 110 without permission, or 100 if the key is missing.
   * @throws the reason of the request's signal, so that a partial result does not look complete.
   */
  async visit({ caller, request }: RouteCall, rawKey: string, visitor: NodeVisitor): Promise<number> {
    const key = cleanKey(rawKey || "/");
    const { recursive, sorted = false } = visitor;
    caller.require({ key, isWrite: false, recursive });
    await this.#pacer.wait(clientIdentity(request));
    const get = Object.assign(newRequest("GET", storePath(key)), { recursive, sorted });
    const { event, listing } = await this.#server.do(get);
    const read = event ?? listing;
    if (read === null) return 0;
    const holder = {
      get retainedBytes() {
        return listing?.retainedBytes ?? 0;
      },
    };
    const walking = this.#walk(walkNodes(read), visitor, request).finally(() => closeRead(read));
    await this.#readers.during(request, holder, walking);
    return "slices" in read ? read.index : read.etcdIndex;
  }

  /** Visits those of `keys` that exist. */
  async visitExisting(call: RouteCall, keys: readonly string[], visitor: NodeVisitor): Promise<void> {
    for (const key of keys) {
      await this.visit(call, key, visitor).catch((error: unknown) => {
        if (!(error instanceof EtcdError && error.errorCode === ErrorCode.KeyNotFound)) throw error;
      });
    }
  }

  async #walk(
    nodes: Iterable<NodeExtern | null>,
    visitor: NodeVisitor,
    request: RouteCall["request"],
  ): Promise<void> {
    let count = 0;
    for (const node of nodes) {
      if (node !== null) visitor.node(node, count++ === 0);
      else if (visitor.isDone?.() === true) return;
      else {
        await this.#pacer.wait(clientIdentity(request));
        request.signal.throwIfAborted();
      }
    }
  }
}
