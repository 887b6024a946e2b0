// One request with its caller. The declared routes and the v3 methods extend it. Hot path.
//
// Permissions can be revoked while a handler waits. A handler therefore states its check once, with `authorize`, and the
// call repeats that check after each wait. This member may also lag, so a write has guards (propose/access-guards.ts) or
// follows `confirmAccess`.

import type { Logger } from "@kv/http";
import type { HttpRequest } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import type { LocalState } from "../../api/local-state.ts";
import type { Server } from "../../api/server-api.ts";
import { auditOf } from "../../auth/access/audit-record.ts";
import { OPEN, type Authorizer } from "../../auth/authorizer.ts";
import type { Identity } from "../../auth/access/identity.ts";
import { rejection } from "../../errors/rejection.ts";
import { AccessChangedError, allowUnguarded, setAccessGuards } from "../../propose/access-guards.ts";
import type { StreamMetrics } from "../../streams/metrics.ts";
import { Caller } from "./caller.ts";
import { writeBarrier } from "./write-barrier.ts";

/** The dependencies that the APIs share. */
export interface CallDeps {
  readonly server: Server;
  readonly authorizer: Authorizer;
  readonly logger: Logger;
  /** Returns the wall clock in Unix nanoseconds. */
  readonly now: () => bigint;
  /** Aborted when the process begins a graceful shutdown. */
  readonly shutdown?: AbortSignal | undefined;
  readonly streamMetrics: StreamMetrics;
}

/**
 * `public` ignores credentials, and `root` requires that role. `caller` admits users and guests, and the handler checks
 * each key.
 */
export type Access = "public" | "caller" | "root";

/** Throws if the caller lacks a permission. */
type Check = (caller: Caller) => void;

/** Each failed attempt means that the caller's user or roles have changed again. */
const ATTEMPTS_MAX = 64;

/** A request while it is being served. */
export abstract class Call {
  readonly request: HttpRequest;
  /** A request that fails at a read barrier has written nothing, whatever its method. */
  protected isAtBarrier = false;
  /** Whether the call has passed a read barrier. */
  protected hasCaughtUp = false;
  readonly #deps: CallDeps;
  readonly #access: Access;
  #caller: Caller | null;
  #check: Check | null = null;

  constructor(request: HttpRequest, access: Access, deps: CallDeps) {
    this.request = request;
    this.#deps = deps;
    this.#access = access;
    this.#caller = deps.authorizer.isEnabled ? null : new Caller(OPEN, deps.authorizer, request);
    // A public route has no guards until it authenticates, so a write in its handler fails the assertion.
    if (access === "public" && this.#caller === null) deps.authorizer.guardPublic(request);
  }

  /** The local store. */
  get store(): LocalState["store"] {
    return this.#deps.server.localState.store;
  }

  /** The caller, with its permissions as of the last authentication. */
  get caller(): Caller {
    assert(this.#caller !== null, "a public route has no caller");
    return this.#caller;
  }

  /** Whether auth is enabled, or was at the last authentication. If not, `authenticate` changes nothing. */
  get isAuthenticated(): boolean {
    return this.#deps.authorizer.isEnabled || this.caller.identity !== OPEN;
  }

  /**
   * Authenticates the request against the current users and roles, and enforces its declared access and its check.
   *
   * @throws {EtcdError} 110 if the credentials are invalid or a permission is missing.
   */
  async authenticate(): Promise<Caller> {
    const caller = new Caller(await this.identify(), this.#deps.authorizer, this.request);
    this.#caller = caller;
    if (caller.identity === OPEN) allowUnguarded(this.request);
    if (this.#access === "root") caller.requireRoot();
    this.#check?.(caller);
    return caller;
  }

  /** Runs `check` now and after each wait, until another check replaces it. */
  authorize(check: Check): void {
    this.#check = check;
    check(this.caller);
  }

  /** Drops the check once the response is decided, because it keeps the request's keys and values alive. */
  dropCheck(): void {
    this.#check = null;
  }

  /** Waits, and then authorizes the call again. Do not use it for a write, whose outcome the client must learn. */
  async wait<T>(pending: T | Promise<T>): Promise<T> {
    const result = await pending;
    if (this.#access !== "public" && this.isAuthenticated) await this.authenticate();
    return result;
  }

  /**
   * Waits until a local read is linearizable.
   *
   * @throws {EtcdError} 300 on timeout, or 110 as `wait` does.
   */
  readBarrier(): Promise<void> {
    return this.wait(this.catchUp());
  }

  /** Authorizes the call again on the cluster's current accounts. Await it before a write whose entry has no guards. */
  async confirmAccess(): Promise<void> {
    if (this.#deps.authorizer.isEnabled)
      await this.wait(this.#atBarrier(writeBarrier(this.#deps.server, this.request)));
    else allowUnguarded(this.request);
  }

  /**
   * Runs `attempt`, and repeats it with the caller's current permissions if it has relied on outdated ones. It must be
   * safe to repeat after a write without effect.
   */
  retrying<T>(attempt: () => T | Promise<T>): T | Promise<T> {
    return this.#caller?.identity === OPEN && !this.#deps.authorizer.isEnabled
      ? attempt()
      : this.#retry(attempt);
  }

  async #retry<T>(attempt: () => T | Promise<T>): Promise<T> {
    const record = auditOf(this.request);
    const facts = record && { isDenied: record.isDenied, keys: record.keys, deletes: record.deletes };
    for (let count = 0; count < ATTEMPTS_MAX; count++) {
      try {
        if (count > 0) await this.authenticate();
        return await attempt();
      } catch (error) {
        if (error instanceof AccessChangedError) setAccessGuards(this.request, undefined);
        else if (this.isUnconfirmedDenial(error)) await this.catchUp();
        else throw error;
        if (record !== undefined) Object.assign(record, facts);
      }
    }
    throw rejection("overloaded", "the caller's roles change too often; nothing was written");
  }

  /** Whether an error is a denial that must be decided again after a read barrier. */
  protected isUnconfirmedDenial(_error: unknown): boolean {
    return false;
  }

  /** Authorizes a local read, and waits for the read barrier unless `stale` is set. Returns the latest caller. */
  async prepareRead(stale: boolean, check?: Check): Promise<Caller> {
    if (check !== undefined) this.authorize(check);
    const { server } = this.#deps;
    if (!stale) await this.readBarrier();
    else if (server.mode !== "gateway") server.noteStaleRead();
    return this.caller;
  }

  /** Verifies the request's credentials. */
  protected abstract identify(): Promise<Identity>;

  /** Like `readBarrier`, for use during authentication. */
  protected async catchUp(): Promise<void> {
    return this.#atBarrier(this.#deps.server.readBarrier(this.request));
  }

  async #atBarrier(barrier: Promise<void>): Promise<void> {
    this.isAtBarrier = true;
    await barrier;
    this.isAtBarrier = false;
    this.hasCaughtUp = true;
  }
}
