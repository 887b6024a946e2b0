// One request with its caller, and the read barrier. The declared routes and the v3 methods extend it. Hot path.

import type { HttpRequest } from "@kv/rafthttp/http";
import type { LocalState } from "../../api/local-state.ts";
import type { Server } from "../../api/server-api.ts";
import { OPEN, type Authorizer, type Identity } from "../../auth/authorizer.ts";
import { assert } from "../../errors/assert.ts";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import type { Logger } from "../../runtime/logger.ts";
import type { StreamMetrics } from "../../streams/metrics.ts";
import { Caller } from "./caller.ts";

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

/** A request while it is being served. */
export abstract class Call {
  readonly request: HttpRequest;
  /** A request that fails at a read barrier has written nothing, whatever its method. */
  protected isAtBarrier = false;
  readonly #deps: CallDeps;
  #caller: Caller | null;

  constructor(request: HttpRequest, deps: CallDeps) {
    this.request = request;
    this.#deps = deps;
    this.#caller = deps.authorizer.isEnabled ? null : new Caller(OPEN, deps.authorizer, request);
  }

  /** The local store, if the server has one. */
  get store(): LocalState["store"] | undefined {
    return this.#deps.server.localState?.store;
  }

  /** The caller, with its permissions as of the last authentication. */
  get caller(): Caller {
    assert(this.#caller !== null, "a public route has no caller");
    return this.#caller;
  }

  /**
   * Authenticates the request against the current users and roles. The router has done so just before it
   * calls the handler, which needs this only after it has waited.
   *
   * @throws {EtcdError} 110 if the credentials are invalid.
   */
  async authenticate(): Promise<Caller> {
    this.#caller = new Caller(await this.identify(), this.#deps.authorizer, this.request);
    return this.#caller;
  }

  /** Verifies the request's credentials. */
  protected abstract identify(): Promise<Identity>;

  /**
   * Waits until a local read is linearizable. Check permissions again afterwards, because a revocation may
   * have been applied meanwhile.
   *
   * @throws {EtcdError | KvError} 300 on timeout, or 605 if the server has no read barrier.
   */
  async readBarrier(): Promise<void> {
    const { server } = this.#deps;
    if (server.readBarrier === undefined) throw new KvError(KvErrorCode.Unsupported, "linearizable reads");
    this.isAtBarrier = true;
    await server.readBarrier(this.request);
    this.isAtBarrier = false;
  }

  /**
   * Authorizes a local read. Unless `stale` is set, it then waits for the read barrier and authorizes again.
   * Returns the caller as of the last check.
   *
   * @param authorize Throws if the caller lacks a permission.
   */
  async prepareRead(stale: boolean, authorize: (caller: Caller) => void): Promise<Caller> {
    authorize(this.caller);
    if (!stale) {
      await this.readBarrier();
      if (this.isAuthenticated) authorize(await this.authenticate());
    }
    return this.caller;
  }

  /** Whether auth is enabled, or was at the last authentication. If not, `authenticate` changes nothing. */
  get isAuthenticated(): boolean {
    return this.#deps.authorizer.isEnabled || this.caller.identity !== OPEN;
  }
}
