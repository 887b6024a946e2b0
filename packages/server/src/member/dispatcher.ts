// Serves a v2 request from the local store or proposes it, once the member is ready. Hot path.

import { ErrorCode, EtcdError } from "@kv/store";
import type { StartReadiness } from "./readiness.ts";
import { waitUntilReady } from "../api/wait-ready.ts";
import type { Counts } from "./collect-metrics.ts";
import { tryReadIndex } from "../replication/read-index.ts";
import type { RaftStack } from "../replication/raft-stack.ts";
import { validateRequest } from "../entries/v2/validate-request.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { type RequestContext, resultOf } from "../api/server-api.ts";
import type { Result } from "../entries/v2/result.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

/** Implements `Server.do` and `Server.readBarrier`. */
export class Dispatcher {
  readonly #stack: RaftStack;
  readonly #readiness: StartReadiness;
  readonly #counts: Counts;
  readonly #electionMs: number;

  constructor(stack: RaftStack, readiness: StartReadiness, counts: Counts, electionMs: number) {
    this.#stack = stack;
    this.#readiness = readiness;
    this.#counts = counts;
    this.#electionMs = electionMs;
  }

  do(request: Request, context?: RequestContext): Result | Promise<Result> {
    // Writes wait too, or they would overtake an earlier watch request.
    if (!this.#readiness.mayRead) return this.#doWhenReady(validateRequest(request), context);
    const { proposals } = this.#stack;
    switch (request.method) {
      case "GET":
        if (request.quorum) return this.#quorumRead(request);
        return request.wait ? this.#watch(request) : this.#get(request);
      case "HEAD":
        return this.#get(request);
      case "QGET":
      case "PUT":
      case "POST":
      case "DELETE":
        return proposals.propose(request, context ?? NO_CALLER);
      case "SYNC":
        break;
    }
    throw new EtcdError(ErrorCode.InvalidField, "clients cannot send SYNC", 0);
  }

  async readBarrier(context?: RequestContext): Promise<void> {
    if (this.#readiness.mayRead && (await tryReadIndex(this.#stack, this.#electionMs))) return;
    try {
      // Any small file will do. The quorum reads of one event-loop iteration share a raft entry.
      await this.do(newRequest("QGET", "/0/version"), context);
    } catch (error) {
      if (!(error instanceof EtcdError) || error.errorCode !== ErrorCode.KeyNotFound) throw error;
    }
  }

  async #quorumRead(request: Request): Promise<Result> {
    if (await tryReadIndex(this.#stack, this.#electionMs)) return this.#get(request);
    this.#countRead(request);
    return this.#stack.proposals.propose({ ...request, method: "QGET" }, NO_CALLER);
  }

  #doWhenReady(request: Request, context?: RequestContext): Promise<Result> {
    return waitUntilReady(this.#readiness, context).then(() => this.do(request, context));
  }

  #countRead(request: Request): void {
    if (request.recursive) this.#counts.recursiveReads++;
    else this.#counts.reads++;
  }

  #get(request: Request): Result {
    const { recursive, sorted } = request;
    this.#countRead(request);
    return resultOf(this.#stack.store.read(request.path, { recursive, sorted }));
  }

  #watch(request: Request): Result {
    const { recursive, stream, since } = request;
    this.#counts.watches++;
    const watcher = this.#stack.store.watch(request.path, { recursive, stream, since });
    return { event: null, listing: null, watcher };
  }
}
