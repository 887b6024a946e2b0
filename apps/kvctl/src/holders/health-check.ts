// The health checks of `register`. They run in kvctl, so a member never connects to a service.

import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "@kv/shared/error-message";
import { trustSystemCas } from "@kv/shared/system-ca";
import type { FlagValues } from "../flags/flags.ts";
import { argumentError, codeOf } from "../errors/kvctl-error.ts";
import { runShell } from "../process/shell.ts";

/** Probes a service once. Rejects if the service is unhealthy, or as soon as `signal` aborts. */
export type Probe = (signal: AbortSignal) => Promise<void>;

/** The number of consecutive failures that make a service unhealthy. */
const FAILURES_MAX = 3;
/** Limits the interval while a service is unhealthy, so that a long TTL does not delay its registration. */
const UNHEALTHY_INTERVAL_MAX_MS = 1_000;

const PROBES = { "check-http": httpProbe, "check-tcp": tcpProbe, "check-cmd": commandProbe };

/**
 * Returns the probe that the flags select. Without a flag, the probe always passes.
 *
 * @throws {KvctlError} E_ARGUMENT
 */
export function probeOf(flags: FlagValues): Probe {
  const [chosen, other] = Object.entries(PROBES).filter(([name]) => flags.has(name));
  if (chosen === undefined) return () => Promise.resolve();
  const [name, create] = chosen;
  if (other !== undefined) throw argumentError(`--${name} and --${other[0]} cannot be combined`);
  return create(flags.text(name) ?? "");
}

/**
 * Yields null when the service becomes healthy, and the last problem when it becomes unhealthy. `intervalMs` is
 * also each probe's timeout. Returns when `stop` aborts.
 */
export async function* healthChanges(
  probe: Probe,
  intervalMs: number,
  stop: AbortSignal,
): AsyncGenerator<string | null, void, void> {
  let isHealthy = false;
  let failures = 0;
  while (!stop.aborted) {
    const startMs = performance.now();
    const problem = await probeOnce(probe, intervalMs, stop);
    if (stop.aborted) return;
    failures = problem === null ? 0 : failures + 1;
    if (problem === null ? !isHealthy : failures === FAILURES_MAX) {
      isHealthy = problem === null;
      yield problem;
    }
    const nextMs = startMs + (isHealthy ? intervalMs : Math.min(intervalMs, UNHEALTHY_INTERVAL_MAX_MS));
    // The delay rejects only if `stop` aborts, and the loop then exits.
    await delay(Math.max(1, nextMs - performance.now()), null, { signal: stop }).catch(() => undefined);
  }
}

async function probeOnce(probe: Probe, timeoutMs: number, stop: AbortSignal): Promise<string | null> {
  const scope = new AbortController();
  const abort = (): void => scope.abort();
  const timer = setTimeout(abort, timeoutMs);
  stop.addEventListener("abort", abort);
  try {
    await probe(scope.signal);
    return null;
  } catch (error) {
    if (scope.signal.aborted) return `timed out after ${Math.round(timeoutMs)} ms`;
    // The error for a name with several addresses has no message.
    return messageOf(error) || String(codeOf(error));
  } finally {
    clearTimeout(timer);
    stop.removeEventListener("abort", abort);
  }
}

function httpProbe(text: string): Probe {
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol))
    throw argumentError(`--check-http needs an http or https URL, got '${text}'`);
  const isTls = url.protocol === "https:";
  if (isTls) trustSystemCas();
  const { get } = isTls ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
  return async (signal) => {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get(url, { agent: false, signal }, resolve).on("error", reject);
    });
    // Read the body, because a service may log a reset connection as an error.
    await once(response.resume(), "end", { signal });
    if ((response.statusCode ?? 0) >= 400) throw new Error(`HTTP status ${response.statusCode}`);
  };
}

function tcpProbe(address: string): Probe {
  const [, ipv6, name, digits] = /^(?:\[([^\]]+)\]|([^\s:/]+)):(\d+)$/.exec(address) ?? [];
  const [host, port] = [ipv6 ?? name, Number(digits)];
  if (host === undefined || port < 1 || port > 65_535)
    throw argumentError(`--check-tcp needs HOST:PORT, got '${address}'`);
  return async (signal) => {
    const socket = connect({ host, port });
    await once(socket, "connect", { signal }).finally(() => socket.destroy());
  };
}

function commandProbe(command: string): Probe {
  if (command.trim() === "") throw argumentError("--check-cmd needs a command");
  return (signal) => runShell(command, { signal });
}
