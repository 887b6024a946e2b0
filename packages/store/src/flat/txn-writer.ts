// Executes the chosen branch of a transaction that may write. Hot path.

import { assert } from "@kv/shared/assert";
import type { StoreNode } from "../node.ts";
import type { Rules } from "../preconditions.ts";
import { depthOf, targetOf, type GroupWriter, type Renumbered } from "./group-writer.ts";
import { VALUE_NAME } from "../key-space/key-mapping.ts";
import { keyValueOf, resultKeyOf } from "./key-values.ts";
import { readRange, visitRange } from "./range-reader.ts";
import type {
  DeleteRangeRequest,
  DeleteRangeResponse,
  FlatTxnResponse,
  KeyValue,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResponseOp,
} from "./requests.ts";
import { keysBelow, valueFileOf } from "../key-space/slots.ts";
import type { Branch } from "./txn-planner.ts";

/**
 * A delete removes a directory with more keys than this by one event, if it selects every file in it. That decides how
 * many indexes the delete takes, so it is part of the data format.
 */
const KEYS_DELETED_SINGLY_MAX = 128;

/** Executes one transaction. */
export class TxnWriter {
  readonly #rules: Rules;
  readonly #group: GroupWriter;
  #keysLeft: number;
  #isPartial = false;
  /** The headers and keys of the responses. */
  readonly #results: Renumbered[] = [];

  /** Once its results have more than `keysMax` keys, it skips reads and previous values. -1 skips all. */
  constructor(rules: Rules, group: GroupWriter, keysMax: number) {
    this.#rules = rules;
    this.#group = group;
    this.#keysLeft = keysMax;
  }

  execute(branch: Branch): FlatTxnResponse {
    const responses = this.#responsesOf(branch);
    this.#group.finish(this.#results);
    const response = { header: { revision: this.#rules.index }, succeeded: branch.succeeded, responses };
    return this.#isPartial ? { ...response, isPartial: true } : response;
  }

  #mayCollect(): boolean {
    return !(this.#isPartial ||= this.#keysLeft < 0);
  }

  #responsesOf({ steps }: Branch): ResponseOp[] {
    return steps.map((step): ResponseOp => {
      if ("steps" in step) {
        const responses = this.#responsesOf(step);
        return { responseTxn: { header: { revision: 0 }, succeeded: step.succeeded, responses } };
      }
      if (step.requestPut) return { responsePut: this.#put(step.requestPut) };
      if (step.requestDeleteRange) return { responseDeleteRange: this.#delete(step.requestDeleteRange) };
      return step.requestRange && this.#mayCollect() ? { responseRange: this.#range(step.requestRange) } : {};
    });
  }

  #range(request: RangeRequest): RangeResponse {
    const { revision } = this.#group;
    for (const slices = readRange(this.#rules, null, request, revision, revision); ;) {
      const { done, value } = slices.next();
      if (done !== true) continue;
      assert(value !== "compacted", "a read of the current state needs no history");
      this.#keysLeft -= value.kvs.length;
      this.#results.push(value.header);
      for (const kv of value.kvs) if (kv.modRevision === revision) this.#results.push(kv);
      return value;
    }
  }

  #put(request: PutRequest): PutResponse {
    const target = targetOf(this.#rules.tree, request.key);
    const prevKv =
      request.prevKv && target.file !== null
        ? this.#previous(keyValueOf(request.key, target.file))
        : undefined;
    this.#group.put(target, request);
    return { header: this.#header(), prevKv };
  }

  #delete(request: DeleteRangeRequest): DeleteRangeResponse {
    const prevKvs: KeyValue[] = [];
    const wantsPrevious = request.prevKv && this.#mayCollect();
    if (wantsPrevious)
      visitRange(this.#rules, request, {
        file: (_, node, prefix, name) =>
          prevKvs.push(this.#previous(resultKeyOf(prefix, name, node, prevKvs.length))) > 0,
      });
    this.#keysLeft -= prevKvs.length;
    const { nodes, deleted } = this.#select(request);
    assert(!wantsPrevious || prevKvs.length === deleted, "the key counts of directories match their keys");
    this.#group.remove("delete", nodes, request.keptDepth ?? 0);
    return { header: this.#header(), deleted, prevKvs };
  }

  /** Returns the files and directories to delete, and the number of their keys. */
  #select(request: DeleteRangeRequest): { nodes: StoreNode[]; deleted: number } {
    const nodes: StoreNode[] = [];
    const valueFiles = new Set<StoreNode>();
    let deleted = 0;
    const file = (_: string, node: StoreNode): boolean => {
      if (node.name === VALUE_NAME) valueFiles.add(node);
      deleted++;
      return nodes.push(node) > 0;
    };
    const subtree = (directory: StoreNode): boolean => {
      const { totalKeys = 0, totalFiles = 0 } = directory.children ?? {};
      if (totalKeys <= KEYS_DELETED_SINGLY_MAX || totalFiles > totalKeys) return false;
      // The directory's own value sorts before its other keys, so the range may have started after it.
      const own = valueFileOf(directory);
      if ((own !== null && !valueFiles.has(own)) || depthOf(directory) <= (request.keptDepth ?? 0))
        return false;
      deleted += keysBelow(directory);
      return nodes.push(directory) > 0;
    };
    visitRange(this.#rules, request, { file, subtree });
    return { nodes, deleted };
  }

  #previous(kv: KeyValue): KeyValue {
    if (kv.modRevision > this.#rules.index) this.#results.push(kv);
    return kv;
  }

  #header(): { revision: number } {
    const header = { revision: this.#group.revision };
    this.#results.push(header);
    return header;
  }
}
