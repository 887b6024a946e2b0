// Simulated clients. Each runs one operation at a time and records the result. A client that gets no response
// continues under a new ID, because its operation may still take effect.

import { RaftError } from "../errors.ts";
import type { RaftNode } from "../node/index.ts";
import { CommandKind, encodeCommand, type Command } from "./command.ts";
import type { RegisterFunction, RegisterOperation } from "./history.ts";
import type { OperationPath } from "./plan.ts";
import type { Incarnation } from "./sim-member.ts";
import type { World } from "./world.ts";

const TIMEOUT_MS = 1_500;

const KINDS: Readonly<Record<RegisterFunction, CommandKind>> = {
  write: CommandKind.Write,
  cas: CommandKind.Cas,
  read: CommandKind.Read,
};

/** A client operation. `id` is unique and positive, and is also the value that a write stores. */
export interface Request {
  readonly id: number;
  readonly client: number;
  readonly key: number;
  readonly f: RegisterFunction;
  readonly via: OperationPath;
}

export interface ClientOptions {
  readonly world: World;
  /** Resolves when it is safe to read the node's state machine. */
  readonly read: (node: RaftNode) => Promise<unknown>;
  /** Whether nodes can serve linearizable reads without a log entry. */
  readonly canConfirmReads: boolean;
}

interface Pending {
  readonly request: Request;
  readonly incarnation: Incarnation;
  readonly call: number;
  readonly arg: RegisterOperation["arg"];
  readonly done: (isOk: boolean) => void;
}

/** All clients of a simulation. */
export class SimClients {
  readonly history: RegisterOperation[] = [];
  readonly #options: ClientOptions;
  readonly #pending = new Map<number, Pending>();
  // The last value observed per key, so that some compare-and-swaps succeed.
  readonly #lastSeen = new Map<number, number>();
  #renamedCount = 0;
  readonly #names = new Map<number, number>();

  constructor(options: ClientOptions) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  /** Starts an operation unless the client is busy. `done` receives whether the operation completed. */
  start(request: Request, incarnation: Incarnation, done: (isOk: boolean) => void = () => {}): void {
    const { world, canConfirmReads } = this.#options;
    if (this.#pending.has(request.client)) return;
    const { id, key, f, via } = request;
    const expected = this.#lastSeen.get(key) ?? 0;
    const arg = f === "read" ? null : f === "write" ? id : ([expected === 0 ? null : expected, id] as const);
    const pending: Pending = { request, incarnation, arg, call: world.nextMoment(), done };
    this.#pending.set(request.client, pending);
    const command: Command = { id, kind: KINDS[f], key, value: id, expected };
    const isReadThere = f === "read" && (via === "anyone" || via === "claimant");
    if (isReadThere && canConfirmReads) this.#read(pending);
    else if (via === "forward") this.#submit(pending, encodeCommand(command));
    else this.#propose(pending, encodeCommand(command));
  }

  /** Abandons the operations pending on a process that has exited. */
  lost(incarnation: Incarnation): void {
    for (const pending of this.#pending.values())
      if (pending.incarnation === incarnation) this.#abandon(pending);
  }

  /** Records a final read of a register. */
  observe(key: number, value: number): void {
    const { world } = this.#options;
    this.#note({ client: -1, key, f: "read", arg: null, call: world.nextMoment() }, value);
  }

  #propose(pending: Pending, data: Uint8Array): void {
    pending.incarnation.node.propose(data, { timeoutMs: TIMEOUT_MS }).then(
      ({ result }) => this.#finish(pending, result),
      (error: unknown) => this.#fail(pending, error),
    );
  }

  #submit(pending: Pending, data: Uint8Array): void {
    const { world } = this.#options;
    const { incarnation, request } = pending;
    const outcome = incarnation.node.submit(data);
    if (outcome !== "ok") {
      world.coverage.count("operationRefused");
      this.#forget(pending);
      return;
    }
    if (incarnation.node.leader !== incarnation.node.id) world.coverage.count("operationForwarded");
    incarnation.waiting.set(request.id, (result) => this.#finish(pending, result));
    world.after(TIMEOUT_MS, () => this.#abandon(pending));
  }

  #read(pending: Pending): void {
    const { incarnation, request } = pending;
    this.#options.read(incarnation.node).then(
      () => {
        this.#options.world.coverage.count("readConfirmed");
        this.#finish(pending, incarnation.machine.value(request.key));
      },
      (error: unknown) => this.#fail(pending, error),
    );
  }

  #finish(pending: Pending, result: unknown): void {
    const { request, call, arg } = pending;
    if (this.#pending.get(request.client) !== pending) return;
    // A duplicate entry has no result, so the outcome is unknown.
    if (typeof result !== "number" && typeof result !== "boolean") {
      this.#abandon(pending);
      return;
    }
    const { coverage } = this.#options.world;
    coverage.count("operationDone");
    if (result === false) coverage.count("casFailed");
    if (request.f === "read" && typeof result === "number") this.#lastSeen.set(request.key, result);
    if (request.f !== "read" && result === true) this.#lastSeen.set(request.key, request.id);
    this.#forget(pending);
    this.#note({ client: this.#nameOf(request.client), key: request.key, f: request.f, arg, call }, result);
    pending.done(true);
  }

  #fail(pending: Pending, error: unknown): void {
    if (!(error instanceof RaftError)) throw error;
    if (this.#pending.get(pending.request.client) !== pending) return;
    const { world } = this.#options;
    if (error.code === "E_UNKNOWN") {
      this.#abandon(pending);
      return;
    }
    if (error.code === "E_LOST") world.coverage.count("operationLost");
    else if (error.code === "E_UNAVAILABLE") world.coverage.count("readTimedOut");
    else world.coverage.count("operationRefused");
    // The operation definitely failed, so the history must be linearizable without it.
    this.#forget(pending);
    pending.done(false);
  }

  #abandon(pending: Pending): void {
    const { request, call, arg } = pending;
    if (this.#pending.get(request.client) !== pending) return;
    this.#options.world.coverage.count("operationUnknown");
    this.#forget(pending);
    const client = this.#nameOf(request.client);
    this.history.push({ client, key: request.key, f: request.f, arg, call, return: null, out: "unknown" });
    this.#names.set(request.client, 1_000 + this.#renamedCount++);
    pending.done(false);
  }

  #forget({ request, incarnation }: Pending): void {
    this.#pending.delete(request.client);
    incarnation.waiting.delete(request.id);
  }

  #note(operation: Omit<RegisterOperation, "return" | "out">, result: number | boolean): void {
    const out = operation.f === "read" && result === 0 ? null : result;
    this.history.push({ ...operation, return: this.#options.world.nextMoment(), out });
  }

  #nameOf(client: number): number {
    return this.#names.get(client) ?? client;
  }
}
