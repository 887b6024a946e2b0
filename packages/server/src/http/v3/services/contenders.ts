// The queue behind a lock or an election. Each contender has the key NAME/LEASE, and the oldest key wins. etcd's client
// libraries use the same keys, so their contenders and those of the Lock and Election services exclude each other.
//
// A client that retries on another member has two calls for one key. The key belongs to the call that wrote it last, and
// only that call removes it on failure. Otherwise the abandoned call would release the lock that the retry holds.

import { assert } from "@kv/shared/assert";
import type { NodeView } from "@kv/store";
import {
  CompareResult,
  CompareTarget,
  pathOfKey,
  SortOrder,
  SortTarget,
  textOf,
  type Compare,
  type FlatTxn,
  type FlatTxnResponse,
  type KeyValue,
  type RangeRequest,
  type RequestOp,
} from "@kv/store/internal";
import { storePath } from "../../../entries/v2/request.ts";
import { COMPARE, PUT_REQUEST, RANGE_REQUEST } from "../../../entries/v3/key-messages.ts";
import { leaseNumberOf } from "../../../entries/v3/schema.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { reasonOf } from "../../../errors/fatal-errors.ts";
import type { V3Call } from "../call.ts";
import { untilChange, WAITER_BYTES } from "./key-waiter.ts";
import { grantLease } from "./lease-methods.ts";
import type { V3Deps } from "../method.ts";
import { transact } from "../transact.ts";

/** The TTL of the lease that a request without one gets, in seconds. */
const DEFAULT_TTL = 60;

/** One contender's key, as of its creation. */
export interface Contender {
  readonly key: string;
  readonly rev: number;
  readonly lease: string | null;
}

/** A call's write of its key. */
interface Claim {
  readonly kv: KeyValue;
  readonly isFirst: boolean;
  readonly revision: number;
}

/** The files of the keys that have won in a call on this member. No call can remove them any more when it fails. */
const wonFiles = new WeakSet<NodeView>();

/** The contenders for one name, as one call sees them. */
export class Contenders {
  readonly #call: V3Call;
  readonly #name: string;
  readonly #deps: V3Deps;

  constructor(call: V3Call, name: string, deps: V3Deps) {
    this.#call = call;
    this.#name = name;
    this.#deps = deps;
  }

  /** The store path of the directory that holds the keys. */
  get directory(): string {
    return storePath(pathOfKey(`${this.#name}/x`)).slice(0, -"/x".length);
  }

  /**
   * Joins the queue, or continues with the lease's key if that exists, and waits until the key is the oldest.
   *
   * @param value Replaces the value of an existing key, unless it is null.
   * @returns The contender and the revisions at which it joined and won, or null if its key has been deleted.
   */
  async acquire(
    leaseId: string | null,
    value: string | null,
  ): Promise<{ own: Contender; joinedAt: number; wonAt: number } | null> {
    const [call, deps] = [this.#call, this.#deps];
    call.reserve(WAITER_BYTES + 4 * this.#name.length);
    const lease = leaseId ?? (await grantLease(call, { id: null, ttl: DEFAULT_TTL }, deps)).lease.id;
    const key = `${this.#name}/${leaseNumberOf(lease).toString(16)}`;
    const { kv, isFirst, revision, joinedAt } = await this.#join(key, value, lease);
    const own = { key, rev: kv.createRevision, lease };
    const wonAt = isFirst ? revision : await this.#keepingPlace(kv, () => this.#win(own, revision));
    if (wonAt === null) return null;
    if (deps.v3.keys.get(key)?.createRevision === own.rev) wonFiles.add(this.#fileOf(key));
    return { own, joinedAt, wonAt };
  }

  /** Sets a contender's value, unless its key has been deleted. */
  proclaim({ key, rev, lease }: Contender, value: string): Promise<FlatTxnResponse> {
    // Without a lease, the put would make the key permanent.
    const put = putOp(key, value, lease, lease === null);
    return this.#transact({ compare: [createdAt(key, rev)], success: [put], failure: [] });
  }

  /** Deletes a contender's key, unless another has replaced it. */
  resign({ key, rev }: Contender): Promise<FlatTxnResponse> {
    return this.#deleteIf(createdAt(key, rev));
  }

  /** Returns the oldest key, and the revision of the read. */
  leader(serializable: boolean): Promise<{ kv: KeyValue | undefined; revision: number }> {
    return this.read({ ...this.#firstOf(SortOrder.ASCEND), serializable });
  }

  async read(request: Partial<RangeRequest>): Promise<{ kv: KeyValue | undefined; revision: number }> {
    const { header, responses } = await this.#transact({
      compare: [],
      success: [rangeOp(request)],
      failure: [],
    });
    return { kv: responses[0]?.responseRange?.kvs[0], revision: header.revision };
  }

  /** Creates the key or takes it over. An abandoned call may remove it between the two attempts. */
  async #join(key: string, value: string | null, lease: string): Promise<Claim & { joinedAt: number }> {
    const isAbsent = createdAt(key, 0);
    const exists = { ...isAbsent, result: CompareResult.GREATER };
    const put = putOp(key, value ?? "", lease);
    for (;;) {
      const created = await this.#claim(isAbsent, put);
      const joinedAt = created?.revision ?? this.#deps.local.store.index;
      const claim =
        created ??
        this.#stillWon(key, value) ??
        (await this.#claim(exists, value === null ? touchOp(key) : put));
      if (claim !== null) return { ...claim, joinedAt };
    }
  }

  /** Lets a holder repeat its call without a write, which observers would see. */
  #stillWon(key: string, value: string | null): Claim | null {
    const kv = this.#deps.v3.keys.get(key);
    if (kv === null || (value !== null && value !== textOf(kv.value))) return null;
    if (!wonFiles.has(this.#fileOf(key))) return null;
    return { kv, isFirst: true, revision: this.#deps.local.store.index };
  }

  #fileOf(key: string): NodeView {
    const file = this.#deps.local.store.peekNode(this.#deps.v3.keys.locate(key).path);
    assert(file !== null, "an existing key has a file");
    return file;
  }

  /** Writes the compared key. Returns null if the comparison fails. */
  async #claim(compare: Compare, put: RequestOp): Promise<Claim | null> {
    // Reading the queue here checks that permission before the key exists.
    const success = [put, rangeOp({ key: compare.key }), rangeOp(this.#firstOf(SortOrder.ASCEND))];
    const { succeeded, responses } = await this.#transact({ compare: [compare], success, failure: [] });
    if (!succeeded) return null;
    const [, kv, first] = responses.map(({ responseRange }) => responseRange?.kvs[0]);
    assert(kv !== undefined, "a contender's key exists after it has joined");
    return { kv, isFirst: first?.createRevision === kv.createRevision, revision: kv.modRevision };
  }

  /** Returns the revision at which the key is the oldest and belongs to this call, or null if it has been deleted. */
  async #win(own: Contender, claimedAt: number): Promise<number | null> {
    await this.#waitForTurn(own);
    const { kv, revision } = await this.read({ key: own.key });
    if (kv?.createRevision !== own.rev) return null;
    if (kv.modRevision === claimedAt) return revision;
    return (await this.#claim(createdAt(own.key, own.rev), touchOp(own.key)))?.revision ?? null;
  }

  #deleteIf(compare: Compare): Promise<FlatTxnResponse> {
    const success = [{ requestDeleteRange: { key: compare.key, rangeEnd: "", prevKv: false } }];
    return this.#transact({ compare: [compare], success, failure: [] });
  }

  /** Removes the key if `wait` fails, because it would otherwise win for a client that does not know. */
  async #keepingPlace<T>({ key, modRevision }: KeyValue, wait: () => Promise<T>): Promise<T> {
    try {
      return await wait();
    } catch (error) {
      this.#call.isDetached = true;
      await this.#deleteIf({ ...COMPARE.empty(), key, target: CompareTarget.MOD, modRevision }).catch(
        (cause: unknown) =>
          this.#deps.logger.warn("cannot remove the key of a cancelled v3 lock or campaign", {
            code: "v3-contender-left",
            key: key.slice(0, 200),
            reason: reasonOf(cause),
          }),
      );
      throw error;
    }
  }

  /** Each contender watches only the key before its own, so a release wakes one of them. */
  async #waitForTurn(own: Contender): Promise<void> {
    const [call, deps] = [this.#call, this.#deps];
    const exists = (key: string, rev: number): boolean => deps.v3.keys.get(key)?.createRevision === rev;
    while (exists(own.key, own.rev)) {
      if (call.request.signal.aborted) throw etcdV3Error("stopped");
      // This member has applied the contender's key, so it knows every older one.
      const { kv } = await this.read({
        ...this.#firstOf(SortOrder.DESCEND),
        maxCreateRevision: own.rev - 1,
        serializable: true,
      });
      if (kv === undefined) break;
      const paths = [kv.key, own.key].map((key) => storePath(pathOfKey(key)));
      await untilChange(
        call,
        paths,
        () => exists(kv.key, kv.createRevision) && exists(own.key, own.rev),
        deps,
      );
    }
  }

  #transact(txn: FlatTxn): Promise<FlatTxnResponse> {
    return transact(this.#call, txn, this.#deps).catch(rethrowAsUnknown);
  }

  #firstOf(sortOrder: number): Partial<RangeRequest> {
    return {
      key: `${this.#name}/`,
      rangeEnd: `${this.#name}0`,
      sortOrder,
      sortTarget: SortTarget.CREATE,
      limit: 1,
    };
  }
}

/** etcd's Lock and Election services report an invalid request or a missing lease with its text, but as UNKNOWN. */
export function rethrowAsUnknown(error: unknown): never {
  const isInvalid =
    error instanceof V3Error &&
    (error.status === GrpcStatus.InvalidArgument || error.status === GrpcStatus.NotFound);
  throw isInvalid ? new V3Error(GrpcStatus.Unknown, error.message) : error;
}

function rangeOp(request: Partial<RangeRequest>): RequestOp {
  return { requestRange: { ...RANGE_REQUEST.empty(), ...request } };
}

function putOp(key: string, value: string, lease: string | null, ignoreLease = false): RequestOp {
  return { requestPut: { ...PUT_REQUEST.empty(), key, value, lease, ignoreLease } };
}

/** Gives a key a new modify revision. */
function touchOp(key: string): RequestOp {
  return { requestPut: { ...PUT_REQUEST.empty(), key, ignoreValue: true, ignoreLease: true } };
}

function createdAt(key: string, createRevision: number): Compare {
  return { ...COMPARE.empty(), key, target: CompareTarget.CREATE, createRevision };
}
