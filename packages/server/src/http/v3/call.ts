// One call of the v3 API. It owns the listing slot, the reservations and the watchers that its handler takes, and the
// router closes it when the response has ended.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { RESULT_KEY_BYTES } from "@kv/store/internal";
import { auditOf } from "../../auth/access/audit-record.ts";
import type { Identity } from "../../auth/access/identity.ts";
import { parseToken, type Token } from "../../auth/login/tokens.ts";
import type { ResponseHeader } from "../../entries/v3/key-messages.ts";
import { etcdV3Error, GrpcStatus } from "../../errors/v3-error.ts";
import { cancelledError, isCancelled } from "../../propose/cancellation.ts";
import type { SlotHolder } from "../../streams/listing-slots.ts";
import { Call, type Access } from "../call/call.ts";
import { v3ErrorOf } from "./errors.ts";
import type { Format } from "./formats/format.ts";
import { GRPC_FORMAT } from "./formats/grpc-format.ts";
import type { V3Deps } from "./method.ts";

/**
 * The most text of a key that a result's slot and the reader budget count. A result shares a longer key with the tree,
 * so the rest of that key counts like a value.
 */
export const OWN_KEY_UNITS = 128;

/** The IDs of the latest header, as text and as numbers. */
let lastIds = { clusterId: "", id: "", cluster: 0n, member: 0n };

/** Subscribes to the end of a wait. It may return a function that unsubscribes. */
type Subscribe = (wake: () => void, fail: (error: Error) => void) => (() => void) | void;

/** The first argument of a method's handler. */
export class V3Call extends Call {
  readonly format: Format;
  /** Whether the call has reached a write, whose outcome a timeout leaves unknown. */
  isWrite = false;
  /** Whether a write is retried after a leader change even if the client has gone. */
  isDetached = false;
  /** Whether the call would fail without a quorum even if it were permitted. */
  needsQuorum = false;
  /** Whether the metrics count the call as a write. */
  wantsWrite = false;
  /** Whether the call has no user although authentication is enabled. */
  isGuest = false;
  /** Whether it is a guest's call that names no user at all, not even an unknown one. */
  isAnonymous = false;
  /** The status code of the response, or null until it is decided. */
  code: number | null = null;
  /** Called if the client has stopped reading a response that holds a listing slot. */
  onStalled: (() => void) | null = null;
  readonly #deps: V3Deps;
  #token: Token | null = null;
  #slot: SlotHolder | null = null;
  #input: { readonly batch: unknown[]; readonly release: () => void } | null = null;
  #releases: (() => void)[] | null = null;
  /** Ends the wait for a slot or in `park`. */
  #interrupt: (() => void) | null = null;
  #isClosed = false;

  constructor(request: HttpRequest, access: Access, format: Format, deps: V3Deps) {
    super(request, access, deps);
    this.format = format;
    this.#deps = deps;
  }

  /** Whether the client wants the call to fail while this member has no leader. */
  get requiresLeader(): boolean {
    return this.format.metadata(this.request, "hasleader") === "true";
  }

  /** Returns the header of a response. */
  header(revision: number = this.#deps.server.etcdIndex): Required<ResponseHeader> {
    const { clusterId, id, raftTerm } = this.#deps.server;
    if (lastIds.clusterId !== clusterId || lastIds.id !== id)
      lastIds = { clusterId, id, cluster: BigInt(`0x${clusterId}`), member: BigInt(`0x${id}`) };
    return { clusterId: lastIds.cluster, memberId: lastIds.member, revision, raftTerm };
  }

  /** Accepts a token, Basic credentials or a certificate. @throws {V3Error} If the credentials are invalid. */
  protected override async identify(): Promise<Identity> {
    const { request } = this;
    const { authorizer, server } = this.#deps;
    const api = this.format === GRPC_FORMAT ? "grpc" : "v3-json";
    const field = this.format.metadata(request, "token");
    const text = field || request.header("authorization") || "";
    // Go's client 3.4 sends an empty token while it logs in again. etcd rejects it, and does not use the certificate.
    const hasToken =
      text === "" ? field === "" && authorizer.isBoundToCertificate(request, api) : !/^basic /i.test(text);
    const isToken = hasToken && authorizer.isEnabled;
    const token = isToken ? (this.#token ??= parseToken(text)) : null;
    if (token !== null && token.index > server.etcdIndex) await this.catchUp();
    const identity = isToken
      ? authorizer.identifyToken(token, request)
      : await authorizer.identify(text, request, api);
    if (identity.kind === "refused") throw etcdV3Error(isToken ? "invalid-token" : "auth-failed");
    this.isGuest = identity.kind === "guest";
    this.isAnonymous = this.isGuest && identity.isUnknownUser !== true;
    return identity;
  }

  /** `etcdctl endpoint health` takes a denial as proof of a quorum. A lagging member may also miss a new permission. */
  protected override isUnconfirmedDenial(error: unknown): boolean {
    if (!this.needsQuorum || this.hasCaughtUp || this.isWrite) return false;
    return v3ErrorOf(error)?.status === GrpcStatus.PermissionDenied;
  }

  /** Call it just before proposing. It includes `markWrite`. */
  beginWrite(): void {
    this.isWrite = true;
    this.markWrite();
  }

  /** Marks the call as a write for the audit log and the metrics, even if it is then rejected. */
  markWrite(): void {
    this.wantsWrite = true;
    const record = auditOf(this.request);
    if (record !== undefined) record.isRecorded = true;
  }

  /** Waits for a listing slot, which limits the large results that are in memory at a time. It keeps one that is large enough. */
  takeSlot(keyCount: number): Promise<void> {
    return this.wait(this.#acquireSlot(keyCount * RESULT_KEY_BYTES, keyCount * OWN_KEY_UNITS));
  }

  /** Like `takeSlot`, for a response that is already authorized. It keeps any slot. */
  async holdSlot(sizeBytes: number): Promise<void> {
    if (this.#slot === null) await this.#acquireSlot(sizeBytes);
  }

  async #acquireSlot(sizeBytes: number, textBytes = 0): Promise<void> {
    if ((this.#slot?.sizeBytes ?? -1) >= sizeBytes) return;
    this.releaseSlot();
    const { request } = this;
    const acquire: Subscribe = (granted) => {
      this.#slot = {
        caller: clientIdentity(request),
        sizeBytes,
        granted,
        timedOut: () => this.onStalled?.(),
      };
      if (this.#deps.slots.acquire(this.#slot, textBytes)) granted();
    };
    await this.#until(acquire, () => (isCancelled(request) ? cancelledError() : stopped()));
  }

  /** Waits for the caller's turn to do a slice of work. */
  readonly pace = (): Promise<void> => this.#deps.pacer.wait(clientIdentity(this.request));

  /** Restarts the time in which the client must read a part of the response. */
  touch(): void {
    if (this.#slot !== null) this.#deps.slots.touch(this.#slot);
  }

  /** Frees the listing slot before the call ends, if there is one. */
  releaseSlot(): void {
    if (this.#slot !== null) this.#deps.slots.release(this.#slot);
    this.#slot = null;
  }

  /** Reserves memory in the reader budget until the call ends. @throws {V3Error} If the budget is full. */
  reserve(sizeBytes: number): void {
    const release = this.#deps.readers.reserve(this.request, sizeBytes);
    if (release === null) throw etcdV3Error("too-many-requests");
    this.onClose(release);
  }

  /** Counts decoded messages until `releaseInput`. @throws {V3Error} If they do not fit. */
  holdInput(sizeBytes: number, batch: unknown[] = []): void {
    if (sizeBytes <= 0 || this.#isClosed) return;
    this.releaseInput();
    this.#input = { batch, release: this.#deps.requests.hold(clientIdentity(this.request), sizeBytes) };
  }

  /** Also empties a counted batch, because the generators that have passed it on still refer to it. */
  releaseInput(): void {
    this.#input?.release();
    this.#input?.batch.splice(0);
    this.#input = null;
  }

  /** Waits without a time limit, and therefore without a slot. @throws {V3Error} If the call is aborted. */
  park(subscribe: Subscribe): Promise<void> {
    this.releaseSlot();
    return this.wait(this.#until(subscribe, stopped));
  }

  /** Calls `release` once, when the call ends. */
  onClose(release: () => void): void {
    if (this.#isClosed) release();
    else (this.#releases ??= []).push(release);
  }

  /** Releases everything that the call has taken. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#interrupt?.();
    this.releaseInput();
    this.releaseSlot();
    if (this.#releases !== null) for (const release of this.#releases) release();
  }

  async #until(subscribe: Subscribe, abortError: () => Error): Promise<void> {
    assert(this.#interrupt === null, "a call waits for one event at a time");
    if (this.#isClosed) throw abortError();
    const { signal } = this.request;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const unsubscribe = subscribe(resolve, reject);
    const interrupt = (): void => reject(abortError());
    this.#interrupt = interrupt;
    if (signal.aborted) interrupt();
    signal.addEventListener("abort", interrupt);
    try {
      await promise;
    } finally {
      this.#interrupt = null;
      signal.removeEventListener("abort", interrupt);
      unsubscribe?.();
    }
  }
}

function stopped(): Error {
  return etcdV3Error("stopped");
}
