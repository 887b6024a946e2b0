// The outcome of a write as the session table keeps it. Its JSON is part of snapshots and of the state hash, so it has no
// field that differs between members. Hot path: `OutcomeRecord`'s constructor.

import type { Action, ErrorCode, NodeExtern, TxnFailure, TxnResult } from "@kv/store";
import { secondsUntil, valueLengthOf, type OutcomeContent } from "@kv/store/internal";

/** An outcome whose values are longer than this in total is kept without them. */
export const OUTCOME_VALUES_MAX_UNITS: number = 64 * 1024;

/** The estimated memory of an outcome and of each node or write in it, without their texts. */
const OUTCOME_BYTES = 256;
const ITEM_BYTES = 128;

/** A response that a handler has decided on before the entry. */
export interface RecordedResponse {
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  readonly body: string | null;
}

/** A store error. In a transaction, `position` counts only the client's own checks. */
interface Failure extends Partial<Pick<TxnFailure, "part" | "position">> {
  readonly errorCode: ErrorCode;
  readonly cause: string;
}

/** The result of an entry. Which parts it has depends on the kind of the entry. */
export interface Outcome<Node = NodeExtern> {
  /** The store index after the entry. */
  readonly index: number;
  /** The value of `node` is "" in place of any text, because a repeat has that itself. */
  readonly event?:
    | { readonly action: Action; readonly node: Node; readonly prevNode: Node | null }
    | undefined;
  readonly reads?: readonly (Node | null)[] | undefined;
  readonly writes?: TxnResult["writes"] | undefined;
  readonly lease?: { readonly id: string; readonly ttl: number } | undefined;
  readonly failure?: Failure | undefined;
  readonly response?: RecordedResponse | undefined;
  /** Whether the nodes have lost their values, and the failure its cause. */
  readonly isAbridged?: true | undefined;
}

/** A node in JSON. Its `ttl` depends on the reader's clock. */
type SavedNode = Omit<NodeExtern, "expiration" | "ttl" | "nodes"> & { readonly expiration: string | null };

/** An outcome in the table of the process that has applied its entry. It is serialized only for a snapshot. */
export class OutcomeRecord implements OutcomeContent {
  readonly outcome: Outcome;
  readonly sizeBytes: number;

  constructor(outcome: Outcome) {
    const { event, reads, failure } = outcome;
    // If there are reads and an event, the only read is the event's previous node.
    let units = (failure?.cause.length ?? 0) + (reads ? 0 : valueLengthOf(event?.prevNode ?? null));
    let nodesBytes = event ? nodeBytes(event.node) + nodeBytes(event.prevNode) : 0;
    for (const node of reads ?? []) {
      units += valueLengthOf(node);
      nodesBytes += nodeBytes(node);
    }
    const isWhole = units <= OUTCOME_VALUES_MAX_UNITS;
    this.outcome = isWhole ? outcome : abridged(outcome);
    let sizeBytes = OUTCOME_BYTES + (isWhole ? 2 * units : 0) + nodesBytes;
    if (outcome.writes) for (const { path } of outcome.writes) sizeBytes += ITEM_BYTES + 2 * path.length;
    if (outcome.response) sizeBytes += 2 * JSON.stringify(outcome.response).length;
    this.sizeBytes = sizeBytes;
  }

  toString(): string {
    return JSON.stringify(
      mapNodes(this.outcome, (node): SavedNode => {
        const { key, value, dir, expiration, modifiedIndex, createdIndex, lease } = node;
        return {
          key,
          value,
          dir,
          expiration: expiration?.toString() ?? null,
          modifiedIndex,
          createdIndex,
          lease,
        };
      }),
    );
  }
}

/** Returns the outcome that the table has. `now` is the wall clock in Unix nanoseconds. */
export function readOutcome(content: OutcomeContent, now: bigint): Outcome {
  if (content instanceof OutcomeRecord) return content.outcome;
  const saved: Outcome<SavedNode> = JSON.parse(content.toString());
  return mapNodes(saved, (node): NodeExtern => {
    const expiration = node.expiration === null ? null : BigInt(node.expiration);
    return { ...node, expiration, ttl: expiration === null ? 0 : secondsUntil(expiration, now), nodes: null };
  });
}

/** Returns an outcome without values. The cause of a failed comparison quotes them. */
export function abridged(outcome: Outcome): Outcome {
  const { event, reads, failure } = outcome;
  return {
    ...outcome,
    event: event && { ...event, prevNode: event.prevNode && withValue(event.prevNode, null) },
    reads: reads?.map((node) => node && withValue(node, null)),
    failure: failure && { ...failure, cause: "" },
    isAbridged: true,
  };
}

/** Copies a node without reading its value, which would convert a binary one. */
export function withValue(node: NodeExtern, value: string | null): NodeExtern {
  const { key, dir, expiration, ttl, modifiedIndex, createdIndex, lease } = node;
  return { key, value, dir, expiration, ttl, nodes: null, modifiedIndex, createdIndex, lease };
}

/** Also gives the fields a fixed order. */
function mapNodes<From, To>(outcome: Outcome<From>, convert: (node: From) => To): Outcome<To> {
  const { index, event, reads, writes, lease, failure, response, isAbridged } = outcome;
  const convertIfAny = (node: From | null): To | null => (node === null ? null : convert(node));
  return {
    index,
    event: event && {
      action: event.action,
      node: convert(event.node),
      prevNode: convertIfAny(event.prevNode),
    },
    reads: reads?.map(convertIfAny),
    writes: writes?.map(({ path, modifiedIndex }) => ({ path, modifiedIndex })),
    lease,
    failure,
    response,
    isAbridged,
  };
}

function nodeBytes(node: NodeExtern | null): number {
  return node === null ? 8 : ITEM_BYTES + 2 * node.key.length;
}
