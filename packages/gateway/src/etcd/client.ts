// A client for etcd's v3 API with endpoint failover and token renewal. It uses one connection at a time.
// Reads are retried; a write is retried only if it certainly had no effect.

import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "@kv/shared/error-message";
import { Cluster } from "./cluster.ts";
import { Connection, type EtcdHosts, type EtcdTls } from "./connection.ts";
import { RpcError, RpcStatus } from "./errors.ts";
import {
  decodeAuthenticate,
  decodeLease,
  decodeRange,
  decodeTxn,
  decodeWatch,
  encodeAuthenticate,
  encodeLeaseGrant,
  encodeLeaseId,
  encodeRange,
  encodeSplitTxn,
  encodeTxn,
  encodeWatch,
  type LeaseResponse,
  type RangeRequest,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
  type WatchRange,
  type WatchResponse,
} from "./messages.ts";
import { splitTxn, TXN_OPS_MAX } from "./split-txn.ts";
import { WatchFrameReader } from "./watch-frames.ts";

/** The credentials of an etcd v3 user. */
export interface EtcdUser {
  readonly name: string;
  /** A function is called at every login, which allows password rotation. */
  readonly password: string | (() => Promise<string>);
}

/** The endpoints and credentials of an {@link EtcdClient}. */
export interface EtcdClientOptions {
  /** `http://` or `https://` URLs without a path. */
  readonly endpoints: readonly string[];
  /** Called for each new connection. Return null to use the system trust store. */
  readonly tls: () => EtcdTls | null;
  /** Resolves host names. By default, each new connection calls `dns.lookup`. */
  readonly hosts?: EtcdHosts;
  /** If null, the client is anonymous or is identified by its certificate's CN. */
  readonly user: EtcdUser | null;
  /**
   * Called when the endpoint changes, and with null once per distinct reason when all endpoints have failed.
   */
  readonly onEndpoint: (endpoint: string | null, reason: string) => void;
  /** Called when an endpoint is skipped because it belongs to another cluster. */
  readonly onClusterMismatch?: (endpoint: string) => void;
}

/** Matches etcd's v2 request timeout: 5 s plus two election timeouts. */
export const CALL_TIMEOUT_MS = 7_000;

const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";

const RETRY_DELAY_MS = 50;
const RETRY_DELAY_MAX_MS = 1_000;

/**
 * The pause after all endpoints have failed. It limits the number of connections left open for late
 * responses.
 */
const ROUND_DELAY_MS = 250;

/** A client for one etcd cluster. */
export class EtcdClient {
  /** The last raft term that etcd reported. */
  raftTerm = 0;
  readonly #options: EtcdClientOptions;
  readonly #cluster: Cluster;
  readonly #closing = new AbortController();
  #connection: Promise<Connection> | null = null;
  #open: Connection | null = null;
  /**
   * A connection that is still logging in. Other calls must wait, because a failure on it would start a
   * second, concurrent attempt.
   */
  #opening: Connection | null = null;
  #hasConnected = false;
  /** The index of the next endpoint to try. */
  #next = 0;
  #token = "";
  /** The last password that etcd accepted. During a rotation, the password files change before etcd does. */
  #accepted: string | null = null;
  #authenticating: Promise<void> | null = null;
  /** The last endpoint passed to `onEndpoint`, or "" before the first call. */
  #reported: string | null = "";
  /** The error of each endpoint that has failed since the last successful response. */
  readonly #failures = new Map<string, string>();
  /**
   * The reasons reported during the current outage. A new reason is reported too, because it may need an
   * operator.
   */
  readonly #reportedReasons = new Set<string>();

  constructor(options: EtcdClientOptions) {
    if (!Array.isArray(options.endpoints) || options.endpoints.length === 0)
      throw new TypeError("endpoints must be a non-empty array of URLs");
    this.#options = options;
    this.#cluster = new Cluster({
      endpoints: options.endpoints,
      open: (endpoint) => this.#dial(endpoint),
      onClusterMismatch: options.onClusterMismatch ?? (() => {}),
    });
  }

  /** The connected endpoint, or null. */
  get endpoint(): string | null {
    return this.#open?.isUsable === true ? this.#open.endpoint : null;
  }

  /** Increments when the client switches to a different cluster, which invalidates earlier reads. */
  get clusterChanges(): number {
    return this.#cluster.replacedCount;
  }

  async range(request: RangeRequest): Promise<RangeResponse> {
    return decodeRange(await this.#call("read", "/etcdserverpb.KV/Range", encodeRange(request)));
  }

  /**
   * Runs a transaction. It is not sent or retried once `isCancelled` returns true.
   *
   * @throws {RpcError} also if the outcome is unknown
   */
  async txn(request: TxnRequest, isCancelled: () => boolean = never): Promise<TxnResponse> {
    return this.#sendTxn(request, encodeTxn(request), isCancelled);
  }

  /**
   * Like `txn`, but accepts more compares than etcd's `--max-txn-ops`. No key may start with `missingPrefix`, and the
   * user needs write permission there.
   *
   * @returns The transaction's revision, or null if a compare failed.
   * @internal
   */
  async commit(
    request: TxnRequest,
    missingPrefix: Uint8Array,
    isCancelled: () => boolean = never,
  ): Promise<number | null> {
    if (request.compares.length <= TXN_OPS_MAX) {
      const { succeeded, header } = await this.txn(request, isCancelled);
      return succeeded ? header.revision : null;
    }
    try {
      const frame = encodeSplitTxn(splitTxn(request), missingPrefix);
      return (await this.#sendTxn(request, frame, isCancelled)).header.revision;
    } catch (error) {
      if (error instanceof RpcError && error.isKeyNotFound) return null;
      throw error;
    }
  }

  async #sendTxn({ changes }: TxnRequest, frame: Buffer, isCancelled: () => boolean): Promise<TxnResponse> {
    const kind = changes.length === 0 ? "read" : "write";
    const response = decodeTxn(await this.#call(kind, "/etcdserverpb.KV/Txn", frame, isCancelled));
    this.raftTerm = response.header.raftTerm;
    return response;
  }

  /**
   * Reports whether authentication is enabled. etcd 3.4 reveals this only on login, so this logs in with an
   * empty user name.
   */
  async isAuthEnabled(): Promise<boolean> {
    try {
      await this.#call("read", AUTHENTICATE, encodeAuthenticate("", ""));
    } catch (error) {
      if (error instanceof RpcError && error.isAuthOff) return false;
      if (!(error instanceof RpcError && error.isAuthError)) throw error;
    }
    return true;
  }

  async grantLease(id: bigint, ttlSeconds: number): Promise<void> {
    await this.#call("write", "/etcdserverpb.Lease/LeaseGrant", encodeLeaseGrant(id, ttlSeconds));
  }

  /** Revokes a lease, which deletes its keys. */
  async revokeLease(id: bigint): Promise<void> {
    await this.#call("write", "/etcdserverpb.Lease/LeaseRevoke", encodeLeaseId(id));
  }

  /** Returns a lease's remaining TTL in whole seconds, or -1 if the lease does not exist. */
  async leaseTtl(id: bigint): Promise<LeaseResponse> {
    return decodeLease(await this.#call("read", "/etcdserverpb.Lease/LeaseTimeToLive", encodeLeaseId(id)));
  }

  /** Renews a lease. Returns false if it does not exist. */
  async keepLeaseAlive(id: bigint): Promise<boolean> {
    const connection = await this.#connected();
    const token = this.#token;
    const termBefore = this.raftTerm;
    // Avoid AbortSignal.any: Node 22 retains 200 bytes per call for the client's lifetime, and this runs
    // every few seconds.
    const abort = new AbortController();
    const end = (): void => abort.abort();
    const timer = setTimeout(end, CALL_TIMEOUT_MS);
    this.#closing.signal.addEventListener("abort", end, { once: true });
    try {
      const method = "/etcdserverpb.Lease/LeaseKeepAlive";
      for await (const [response] of connection.stream(method, encodeLeaseId(id), token, abort.signal))
        if (response !== undefined) {
          const { header, ttl } = decodeLease(response);
          // A standby gateway sees no writes, and clients abandon a server that reports an old term. etcd
          // fills in the header before it renews, so during an election a transaction may already have
          // reported a newer term.
          if (this.raftTerm === termBefore) this.raftTerm = header.raftTerm;
          return ttl > 0;
        }
    } catch (error) {
      // A JWT expires even while it is in use, and on an idle gateway no other call would replace it.
      if (error instanceof RpcError && error.isTokenRejected) await this.#authenticate(token);
      throw error;
    } finally {
      clearTimeout(timer);
      this.#closing.signal.removeEventListener("abort", end);
    }
    throw new RpcError(RpcStatus.DeadlineExceeded, "lease renewal timed out");
  }

  /**
   * Watches a range from `startRevision` until `signal` aborts. Calls `onBytes` for each chunk received.
   *
   * @throws {RpcError} if the connection fails. Resume with a new watch from the next revision.
   */
  async *watch(
    range: WatchRange,
    startRevision: number,
    signal: AbortSignal,
    onBytes: () => void = () => undefined,
  ): AsyncGenerator<WatchResponse, void, void> {
    const connection = await this.#connected();
    const either = AbortSignal.any([this.#closing.signal, signal]);
    const frame = encodeWatch(range, startRevision);
    // etcd confirms a watch immediately, unless it is blocking on the token (see `#failed`).
    const timeout = new RpcError(RpcStatus.DeadlineExceeded, "watch creation timed out");
    const timer = setTimeout(() => this.#failed(connection, timeout), CALL_TIMEOUT_MS);
    try {
      const method = "/etcdserverpb.Watch/Watch";
      const options = { onBytes, frames: new WatchFrameReader() };
      for await (const messages of connection.stream(method, frame, this.#token, either, options)) {
        clearTimeout(timer);
        for (const message of messages) yield decodeWatch(message);
      }
    } catch (error) {
      if (error instanceof RpcError) this.#failed(connection, error);
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Cancels all calls. Idempotent. */
  close(): void {
    this.#closing.abort();
    this.#open?.close();
    this.#opening?.close();
  }

  /** Retries a read after any endpoint error, and a write only if it certainly had no effect. */
  async #call(kind: "read" | "write", method: string, frame: Buffer, isCancelled = never): Promise<Buffer> {
    const deadline = performance.now() + CALL_TIMEOUT_MS;
    let delayMs = RETRY_DELAY_MS;
    for (;;) {
      let connection: Connection | null = null;
      try {
        const open = this.#open?.isUsable === true ? this.#open : await this.#connected();
        if (isCancelled()) throw new RpcError(RpcStatus.Unknown, "the client has disconnected");
        // Do not blame this connection for the timeout, because other calls are about to use it.
        if (performance.now() >= deadline)
          throw new RpcError(RpcStatus.Unavailable, "timed out waiting for an available etcd endpoint", {
            isWithoutEffect: true,
          });
        connection = open; // errors from here on count against the endpoint
        const leftMs = Math.max(1, Math.ceil(deadline - performance.now()));
        const response = await connection.call(method, frame, this.#token, leftMs);
        this.#onResponse(connection);
        return response;
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        if (connection !== null) this.#failed(connection, error);
        const mayLogIn = error.isTokenRejected && this.#options.user !== null;
        const isOver = this.#closing.signal.aborted || performance.now() + delayMs > deadline;
        const mayRetry = error.isWithoutEffect || (kind === "read" && error.isEndpointError);
        if (isOver || !(mayLogIn || mayRetry)) throw error;
        if (mayLogIn) await this.#authenticate(this.#token);
        else await delay(delayMs);
        delayMs = Math.min(2 * delayMs, RETRY_DELAY_MAX_MS);
      }
    }
  }

  /**
   * Marks an endpoint as working. Connecting is not enough: while etcd has no leader, every endpoint connects
   * and then fails.
   */
  #onResponse({ endpoint }: Connection): void {
    this.#cluster.markHasLeader();
    if (this.#reported === endpoint) return;
    this.#reported = endpoint;
    this.#failures.clear();
    this.#reportedReasons.clear();
    this.#options.onEndpoint(endpoint, "");
  }

  #recordFailure(endpoint: string, { message }: RpcError): void {
    this.#failures.set(endpoint, message);
    if (!this.#isWithoutEndpoint) return;
    // independent of the first endpoint tried
    const reason = [...new Set(this.#failures.values())].toSorted().join("; ");
    if (!this.#reportedReasons.has(reason)) this.#options.onEndpoint(null, reason);
    this.#reportedReasons.add(reason);
    this.#reported = null;
  }

  get #isWithoutEndpoint(): boolean {
    return this.#failures.size === new Set(this.#options.endpoints).size;
  }

  /** Handles a failed call. After an endpoint error, the next call uses the next endpoint. */
  #failed(connection: Connection, error: RpcError): void {
    if (!error.isEndpointError) return this.#onResponse(connection);
    if (this.#open !== connection) return;
    this.#recordFailure(connection.endpoint, error);
    this.#forgetConnection();
    this.#next++;
    // A token includes the raft index at which it was issued, and a member blocks requests until it reaches
    // that index. After a snapshot restore no member does, so log in again.
    if (error.status === RpcStatus.DeadlineExceeded) this.#token = "";
    closeLater(connection);
  }

  #forgetConnection(): void {
    this.#cluster.markUsed();
    this.#open = null;
    this.#connection = null;
  }

  /** Returns the current connection. Concurrent callers share one attempt, which tries each endpoint once. */
  #connected(): Promise<Connection> {
    if (this.#open?.isUsable === false) this.#forgetConnection();
    this.#connection ??= this.#connect().catch((error: unknown) => {
      this.#connection = null;
      throw error;
    });
    return this.#connection;
  }

  async #connect(): Promise<Connection> {
    const { endpoints, user } = this.#options;
    let lastError: unknown = null;
    if (this.#isWithoutEndpoint) await delay(ROUND_DELAY_MS);
    await this.#cluster.find();
    for (let tried = 0; tried < endpoints.length; tried++) {
      const endpoint = endpoints[this.#next % endpoints.length] ?? "";
      let connection: Connection | null = null;
      try {
        connection = await this.#dial(endpoint);
        this.#opening = connection;
        if (this.#closing.signal.aborted) connection.close();
        const { replacedCount } = this.#cluster;
        await this.#cluster.check(connection);
        // the new cluster would block on it
        if (this.#cluster.replacedCount !== replacedCount) this.#token = "";
        if (user !== null && this.#token === "") await this.#authenticate("");
        this.#open = connection;
        this.#hasConnected = true;
        return connection;
      } catch (error) {
        // Login fails while etcd has no leader, for example. Pings would keep the connection open forever,
        // and each attempt would leak one.
        if (connection !== null) closeLater(connection);
        if (!(error instanceof RpcError) || !error.isEndpointError) throw error;
        lastError = error;
        this.#recordFailure(endpoint, error);
        this.#next++;
      } finally {
        this.#opening = null;
      }
    }
    throw lastError;
  }

  #dial(endpoint: string): Promise<Connection> {
    const { tls, hosts } = this.#options;
    return this.#withCredentials(() => Connection.open(endpoint, tls(), hosts));
  }

  /**
   * Makes credential errors retryable after the first connection, because files can be missing or mismatched
   * during a rotation. Before that, they are configuration errors and are thrown unchanged.
   */
  async #withCredentials<T>(use: () => T | Promise<T>): Promise<T> {
    try {
      return await use();
    } catch (error) {
      if (error instanceof RpcError || !this.#hasConnected) throw error;
      const message = `cannot connect to etcd: ${messageOf(error)}`;
      throw new RpcError(RpcStatus.Unavailable, message, { isWithoutEffect: true, cause: error });
    }
  }

  /** Replaces the token `old`. Concurrent callers share one login. */
  async #authenticate(old: string): Promise<void> {
    const { user } = this.#options;
    if (user === null || this.#token !== old) return;
    this.#authenticating ??= this.#requestToken(user).finally(() => {
      this.#authenticating = null;
    });
    await this.#authenticating;
  }

  async #requestToken({ name, password }: EtcdUser): Promise<void> {
    const secret = typeof password === "string" ? password : await this.#withCredentials(password);
    const connection = this.#opening ?? this.#open;
    if (connection === null) return; // the next connection logs in
    const logIn = async (tried: string): Promise<void> => {
      const frame = encodeAuthenticate(name, tried);
      const response = await connection.call(AUTHENTICATE, frame, "", CALL_TIMEOUT_MS);
      this.#token = decodeAuthenticate(response);
      this.#accepted = tried;
    };
    const previous = this.#accepted;
    try {
      await logIn(secret).catch((error: unknown) => {
        const isWrong = error instanceof RpcError && error.message.includes("authentication failed");
        if (!isWrong || previous === null || previous === secret) throw error;
        return logIn(previous);
      });
    } catch (error) {
      if (!(error instanceof RpcError && error.isAuthOff)) throw error;
      this.#token = ""; // older etcd releases reject a stale token even with authentication disabled
    }
  }
}

function never(): boolean {
  return false;
}

/** Closes a connection after its in-flight calls have had time to finish. */
function closeLater(connection: Connection): void {
  setTimeout(() => connection.close(), CALL_TIMEOUT_MS).unref();
}
