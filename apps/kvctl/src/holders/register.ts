// `register` keeps a key with the client's registration recipe while a service runs and passes its health check.
// An outage of the cluster never stops the service. The key has a lease if the cluster grants one, because keys
// with a TTL all expire at the end of a long quorum loss, and a load balancer would briefly have no backends.

import { once } from "node:events";
import { ClientError, EtcdError, EtcdErrorCode, register } from "@kv/client";
import type { Client, Lease, Registration } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { ExitCode } from "../errors/exit-codes.ts";
import { bareMessage, isTemporary } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { failureLine, pause, untilAborted } from "../connection/outage.ts";
import type { Session } from "../connection/session.ts";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import { inheritance } from "../process/inheritance.ts";
import { DELIVERY_MS } from "../process/signal-witness.ts";
import { isTermination, monotonicMs, trapSignals } from "../process/signals.ts";
import { programOf } from "../process/launcher.ts";
import { holderArguments } from "./arguments.ts";
import { healthChanges, probeOf } from "./health-check.ts";
import type { Probe } from "./health-check.ts";
import { Job } from "./job.ts";
import { V2_READ } from "../tree/read-tree.ts";

const DEFAULT_TTL_SECONDS = 10;
/** The time between SIGTERM and SIGKILL if kvctl is killed or fails. It matches `docker stop`. */
const GRACE_MS = 10_000;
/** An outage must not block the service's shutdown. A key that is not deleted expires. */
const WITHDRAW_TIMEOUT_MS = 3_000;
const RETRY_INTERVAL_MS = 1_000;

export async function runRegister(call: Call): Promise<ExitCode> {
  const { key, rest, command, ttl } = holderArguments(call, DEFAULT_TTL_SECONDS);
  const [value = ""] = rest;
  if (value === "" || rest.length > 1) throw argumentError("expected KEY VALUE [-- COMMAND]");
  const { ignoresHangup } = inheritance();
  const probe = probeOf(call.flags);
  const drainMs = call.flags.durationMs("drain") ?? 0;
  call.printer.keepPromptsOffStdout();
  await using registrar = new Registrar(call, { key, value, ttl });
  await registrar.connect();

  const interrupt = new AbortController();
  const skipDrain = new AbortController();
  // timeout(1) signals kvctl and then its group, which must not count as a second Ctrl-C.
  let interruptedAtMs: number | undefined;
  trapSignals((name) => {
    if (!isTermination(name) || (name === "SIGHUP" && (ignoresHangup || job !== null))) job?.signal(name);
    else {
      interruptedAtMs ??= monotonicMs();
      if (name === "SIGINT" && monotonicMs() - interruptedAtMs > DELIVERY_MS) skipDrain.abort();
      // Withdraw first, so that clients are not routed to a service that is shutting down.
      interrupt.abort();
      job?.signal(name, withdrawn);
    }
  });
  const options = { graceMs: GRACE_MS, deadlineMs: null };
  const job = command === null ? null : new Job(programOf(command), options, call.printer);
  const stop = job === null ? interrupt.signal : AbortSignal.any([interrupt.signal, job.exited]);
  job?.exited.addEventListener("abort", () => skipDrain.abort());
  const withdrawn = registrar
    .run(probe, stop)
    .finally(() => {
      // Stop the service after a failure, or the processes that a crashed service has left.
      if (!interrupt.signal.aborted) job?.send({ type: "stop" });
    })
    // Load balancers keep sending requests until they notice that the key is gone.
    .then(() => pause(drainMs, skipDrain.signal));
  await Promise.allSettled([withdrawn, job?.done]);
  await withdrawn;
  return (await job?.done)?.status ?? ExitCode.Success;
}

interface Entry {
  readonly key: string;
  readonly value: string;
  readonly ttl: number;
}

/** Registers and withdraws one key as the service's health changes. */
class Registrar implements AsyncDisposable {
  readonly #call: Call;
  readonly #entry: Entry;
  #session: Session | null = null;
  #lease: Lease | null = null;
  #hasRegistered = false;
  /** The last warning, which is not repeated. */
  #warning: string | null = null;

  constructor(call: Call, entry: Entry) {
    this.#call = call;
    this.#entry = entry;
  }

  /** Opens the session if necessary. Returns null if the cluster is unreachable. */
  async connect(): Promise<Session | null> {
    try {
      return (this.#session ??= await this.#call.connect({ failsOver: true }));
    } catch (error) {
      if (!isTemporary(error)) throw error;
      this.#warn(`${failureLine(error)}; retrying`);
      return null;
    }
  }

  /** Runs until `stop` aborts and the key is withdrawn. Rejects if the registration fails permanently. */
  async run(probe: Probe, stop: AbortSignal): Promise<void> {
    const ended = new AbortController();
    stop.addEventListener("abort", () => ended.abort());
    let healthy = new AbortController();
    let holding = Promise.resolve();
    for await (const problem of healthChanges(probe, (this.#entry.ttl * 1_000) / 3, ended.signal)) {
      healthy.abort();
      await holding;
      if (problem !== null) this.#warn(`the health check failed: ${problem}`);
      else {
        healthy = new AbortController();
        holding = this.#hold(healthy.signal);
        holding.catch(() => ended.abort()); // the error is thrown below
      }
    }
    healthy.abort();
    await holding;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#session?.[Symbol.asyncDispose]();
  }

  /** Keeps the key until `signal` aborts, and then deletes it. */
  async #hold(signal: AbortSignal): Promise<void> {
    let registration: Registration | null = null;
    /** The value that the first registration may replace. It is undefined until the key has been read. */
    let replaceable: string | null | undefined;
    while (!signal.aborted) {
      try {
        // Do not let a hung connection attempt delay the service's shutdown.
        const session = await untilAborted(this.connect(), signal);
        if (session !== null) {
          // Keep two instances from overwriting each other in turns. A failed attempt may also have written the key.
          const other = await this.#otherValue(session.client, signal);
          if (replaceable === undefined) replaceable = other;
          if (other !== null && other !== replaceable) throw takenError(this.#entry.key);
          registration = await this.#register(session.client, signal);
          replaceable = null;
          const ended = AbortSignal.any([signal, registration.signal]);
          if (!ended.aborted) await once(ended, "abort");
          registration.signal.throwIfAborted();
        }
      } catch (error) {
        if (signal.aborted) break;
        if (error instanceof ClientError && error.code === "E_TAKEN") throw takenError(this.#entry.key);
        if (this.#isFatal(error)) throw error;
        this.#warn(`${bareMessage(error)}; retrying`);
      }
      await pause(RETRY_INTERVAL_MS, signal);
    }
    await this.#withdraw(registration);
  }

  /**
   * A first rejection is a configuration error. A later one, as after a role change, must not stop every instance
   * of a service.
   */
  #isFatal(error: unknown): boolean {
    if (this.#session === null) return true;
    if (error instanceof EtcdError) return !isTemporary(error) && !this.#hasRegistered;
    return !(error instanceof ClientError) || error.code === "E_CONFIG";
  }

  /** Returns the key's value if it is readable and differs from this instance's, and otherwise null. */
  async #otherValue({ keys }: Client, signal: AbortSignal): Promise<string | null> {
    const { key, value } = this.#entry;
    const found = await keys.find(key, { ...V2_READ, signal }).catch((error: unknown) => {
      // A role may have write permission without read permission.
      if (isCode(error, EtcdErrorCode.Unauthorized)) return null;
      throw error;
    });
    return found === null || found.node.value === value.toWellFormed() ? null : found.node.value;
  }

  async #register(client: Client, signal: AbortSignal): Promise<Registration> {
    const { key, value, ttl } = this.#entry;
    // A lost lease is not revoked: after an outage, it keeps the key until the new lease takes over.
    if (this.#lease?.ended.aborted !== false) {
      this.#lease = await client.lease({ ttl, signal }).catch((error: unknown) => {
        if (error instanceof EtcdError && !isTemporary(error)) return null; // as at level 0 and on etcd
        throw error;
      });
    }
    const lifetime = this.#lease === null ? { ttl } : { lease: this.#lease };
    const registration = await register(client, key, value, { ...lifetime, signal });
    if (this.#warning !== null) this.#call.printer.note(`${key}: registered`);
    this.#warning = null;
    this.#hasRegistered = true;
    return registration;
  }

  async #withdraw(registration: Registration | null): Promise<void> {
    const { key, ttl } = this.#entry;
    const limit = { signal: AbortSignal.timeout(WITHDRAW_TIMEOUT_MS) };
    await Promise.all([registration?.close(limit), this.#lease?.revoke(limit)]).catch((error: unknown) => {
      this.#call.printer.warn(`cannot delete ${key}, which expires after ${ttl} s: ${bareMessage(error)}`);
    });
  }

  #warn(reason: string): void {
    if (reason !== this.#warning) this.#call.printer.warn(`${this.#entry.key}: ${reason}`);
    this.#warning = reason;
  }
}

function takenError(key: string): KvctlError {
  const message = `Error:  ${key} was overwritten by another client`;
  return new KvctlError("E_COMMAND", message, { exitCode: ExitCode.Lost });
}
