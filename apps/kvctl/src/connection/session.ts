// Opens a command's connection to the cluster: reads the TLS files, applies credentials and syncs the
// endpoints. Only commands that contact a server load this file.

import { constants } from "node:buffer";
import { Client, ClientError, EtcdError } from "@kv/client";
import { parseEndpoint } from "@kv/client/internal";
import type { Transport } from "@kv/client";
import { trustSystemCas } from "@kv/shared/system-ca";
import { usableFromHere } from "./usable-urls.ts";
import type { Credentials } from "./credentials.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import {
  describeFailure,
  isClosedByTlsServer,
  isConnectionFailure,
  isDeadline,
} from "../errors/format-error.ts";
import type { FailureStyle, Product } from "../errors/format-error.ts";
import { endpointsOf } from "../flags/global-flags.ts";
import type { GlobalOptions } from "../flags/global-flags.ts";
import { HttpTransport, secureContextOptions } from "./http-transport.ts";
import type { Printer } from "../io/print.ts";
import { startAutoSync } from "./auto-sync.ts";
import { readTlsFiles } from "./tls-files.ts";

/** Leaves part of the default 5 s total timeout for the write itself. */
const LEADER_SEARCH_MAX_MS = 3_000;

/** Outlasts an election, and leaves part of the default 5 s total timeout for reporting the failure. */
const QUORUM_READ_TIMEOUT_MS = 4_000;

/** Bounds the delay that the leader probe adds to a failed command. */
const LEADER_PROBE_MS = 500;

/** Limits the repeats of one write in a command whose default timeout is minutes. */
const WRITE_DEADLINE_MS = 30_000;

/** An open client and the command's deadline. */
export interface Session extends AsyncDisposable {
  readonly client: Client;
  /** Aborted when --total-timeout expires. Watches do not use it. */
  readonly signal: AbortSignal | undefined;
  /** Reports progress, which restarts the default timeout. A --total-timeout that the user has set stays in force. */
  readonly extendDeadline: () => void;
  /** Like `signal`, but only if the user has set --total-timeout. A download otherwise has no time limit. */
  readonly downloadSignal: AbortSignal | undefined;
  /** Whether the endpoints are the members' advertised URLs. */
  readonly isAdvertised: boolean;
  /** The endpoints that the user gave or DNS returned, before any sync. */
  readonly configured: readonly string[];
  /** The cluster ID that each endpoint reported last. */
  readonly clusterIds: ReadonlyMap<string, string>;
  /** Whether a member reports that it has no leader, and none reports one. Works after the session is closed. */
  readonly isLeaderless: () => Promise<boolean>;
}

/** Connection options that deviate from etcdctl's behavior. */
export interface ConnectOptions {
  /** Replaces the credentials from the global flags. */
  readonly credentials?: Credentials | undefined;
  /** Fail over from an unresponsive endpoint instead of waiting for it, and periodically discover new members. */
  readonly failsOver?: boolean;
  /** Apply --timeout only to connecting, because a watch may wait indefinitely for a response. */
  readonly limitsDialing?: boolean;
  /** Use the longer timeouts for recursive reads, whose duration grows with the number of keys. */
  readonly lists?: boolean;
  /** The command makes a linearizable read, which waits for an election unless the user has set --timeout. */
  readonly needsQuorum?: boolean;
  /** The command writes, so it needs a member that has a leader. */
  readonly writes?: boolean;
}

export interface SessionOptions extends ConnectOptions {
  readonly globals: GlobalOptions;
  readonly printer: Printer;
  readonly style: FailureStyle;
  readonly product: Product;
  readonly credentials: Credentials | undefined;
  /** Called before each request other than GET or HEAD. */
  readonly onChange?: () => void;
  /** Whether to sync the endpoints, unless --no-sync is set. */
  readonly sync: boolean;
}

/**
 * Connects to the cluster.
 *
 * @throws {KvctlError} if a TLS file is invalid or no endpoint is reachable
 * @throws any error of the client
 */
export async function openSession(options: SessionOptions): Promise<Session> {
  const { globals, printer, credentials, sync } = options;
  const { failsOver = false, limitsDialing = false, lists = false, writes = false } = options;
  const tls = readTlsFiles(globals);
  const transport = new HttpTransport(tls, globals.proxy, limitsDialing || lists ? globals.timeoutMs : 0);
  transport.onAbridged = () =>
    printer.warn("a write's first response was lost, so the previous values are omitted");
  const { timeoutMs, totalTimeoutMs } = lists ? globals.listing : globals;
  const awaitsElection = options.needsQuorum === true && globals.listing.timeoutMs !== globals.timeoutMs;
  const { signal, restart } = deadline(totalTimeoutMs);
  const isTimeoutSet = globals.listing.totalTimeoutMs === globals.totalTimeoutMs;
  const { discoverySrv, usesTls } = globals;
  const discovered =
    discoverySrv === null
      ? null
      : await (await import("./srv.ts")).discoverEndpoints(discoverySrv, usesTls, signal);
  const given = discovered ?? endpointsOf(globals);
  const sender = given.every((url) => /^https:/i.test(url)) ? withoutPlainPasswords(transport) : transport;
  let hasWarnedOfHidden = false;
  const onHiddenOmitted = (): void => {
    if (!hasWarnedOfHidden)
      printer.warn("any names that start with _ are omitted, because only kvd 1.5 members respond");
    hasWarnedOfHidden = true;
  };
  const clientOf = (endpoints: readonly string[]): Client =>
    new Client({
      endpoints,
      endpointOrder: discovered === null ? "random" : "given", // SRV priority order
      timeoutMs: awaitsElection ? QUORUM_READ_TIMEOUT_MS : timeoutMs,
      timeoutCovers: "head", // as in etcdctl, reading the body has no timeout
      rounds: 1, // as in etcdctl, which reports one failure per endpoint
      writeDeadlineMs: isTimeoutSet ? totalTimeoutMs || Infinity : WRITE_DEADLINE_MS,
      // Like etcdctl, try the endpoints in turn, each for the full --timeout, unless a write would wait for minutes.
      probeAfterMs: failsOver || awaitsElection || (lists && writes) ? undefined : 0,
      // Allow the largest possible string, so that a million keys can be listed or exported.
      responseLimitBytes: constants.MAX_STRING_LENGTH,
      transport: sender,
      allowUnlistedKeys: true, // kvctl writes its own marks, and checks the user's keys with `checkListable`
      onHiddenOmitted,
      credentials,
      refreshCredentials: credentials?.reread,
      onRequest: (request) => {
        if (request.method !== "GET" && request.method !== "HEAD") options.onChange?.();
        if (globals.debug) printer.request(request);
      },
    });
  let client = clientOf(given);
  const configured = client.endpoints;
  // The transport would load them within the first request's timeout, which a busy machine can use up.
  if (globals.caFile === null && configured.some((url) => url.startsWith("https:"))) trustSystemCas();
  let isAdvertised = false;
  if (sync && globals.sync) {
    await syncEndpoints(client, options, signal);
    const usable = usableFromHere(client.endpoints, configured);
    isAdvertised = usable !== configured;
    // The previous client needs no closing, because both share the transport.
    if (usable !== client.endpoints) client = clientOf(usable);
  }
  // Prefer a member that has a leader. A partitioned member, or one with a hung disk, would hold the write
  // until the timeout, and etcd cannot recognize a repeat. If none is found, the write reports the error.
  if (writes && client.endpoints.length > 1)
    await client.chooseEndpoint({ timeoutMs: Math.min(globals.timeoutMs || Infinity, LEADER_SEARCH_MAX_MS) });
  if (globals.debug) printer.note(`Cluster-Endpoints: ${client.endpoints.join(", ")}`);
  const stopAutoSync = failsOver && isAdvertised ? startAutoSync(client) : null;
  const close = (): Promise<void> => {
    stopAutoSync?.();
    return client.close();
  };
  return {
    client,
    signal,
    extendDeadline: () => {
      if (!isTimeoutSet) restart();
    },
    downloadSignal: isTimeoutSet ? signal : undefined,
    isAdvertised,
    configured,
    clusterIds: transport.clusterIds,
    isLeaderless: () => isLeaderless(client.endpoints, new HttpTransport(tls, globals.proxy, 0)),
    [Symbol.asyncDispose]: close,
  };
}

/**
 * Returns a transport that omits the password over http. Health checks query each member at its advertised URL, which
 * is http if a proxy terminates TLS.
 */
function withoutPlainPasswords(transport: HttpTransport): Transport {
  return {
    reportsSending: transport.reportsSending,
    close: () => transport.close(),
    send: (request) => {
      const { authorization: _, ...headers } = request.headers;
      return transport.send(request.endpoint.startsWith("https:") ? request : { ...request, headers });
    },
  };
}

async function isLeaderless(endpoints: readonly string[], transport: HttpTransport): Promise<boolean> {
  const client = new Client({ endpoints, transport, probeAfterMs: 0 });
  const signal = AbortSignal.timeout(LEADER_PROBE_MS);
  const results = await Promise.allSettled(
    endpoints.map((endpoint) => client.request("GET", "/v2/members/leader", { endpoint, signal })),
  );
  await client.close();
  const errors = results.flatMap((result): unknown[] =>
    result.status === "rejected" ? [result.reason] : [],
  );
  // A proxy without members also returns 503, and this route has no error codes, so etcd's message decides.
  return (
    errors.length === results.length &&
    errors.some((error) => error instanceof EtcdError && error.message === "During election")
  );
}

/**
 * Creates the transport with the configured TLS files and proxy.
 *
 * @throws {KvctlError} if a TLS file is invalid
 */
export function openTransport(globals: GlobalOptions): HttpTransport {
  return new HttpTransport(readTlsFiles(globals), globals.proxy, 0);
}

/** Starts a timeout. It has no signal if `afterMs` is 0 or exceeds Node.js's timer range (24.8 days). */
function deadline(afterMs: number): { signal: AbortSignal | undefined; restart: () => void } {
  const wholeMs = Math.ceil(afterMs);
  if (wholeMs === 0 || wholeMs >= 2 ** 31) return { signal: undefined, restart: () => undefined };
  const controller = new AbortController();
  const expire = (): void =>
    controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
  const timer = setTimeout(expire, wholeMs).unref();
  return { signal: controller.signal, restart: () => void timer.refresh() };
}

async function syncEndpoints(
  client: Client,
  options: SessionOptions,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { globals, printer, product } = options;
  if (globals.debug) printer.note(`start to sync cluster using endpoints(${client.endpoints.join(",")})`);
  try {
    await client.sync({ signal, timeoutMs: globals.timeoutMs });
  } catch (cause) {
    if (cause instanceof ClientError && cause.code === "E_NO_ENDPOINTS") {
      const problem = `${product} cluster has no published client endpoints`;
      const message =
        `${problem}.\n` +
        `Try '--no-sync' if you want to access non-published client endpoints(${client.endpoints.join(",")}).\n` +
        `Error:  ${problem}`;
      throw new KvctlError("E_AWAY", message, { exitCode: ExitCode.ServerError, cause });
    }
    throw syncError(cause, options);
  }
  if (globals.debug) printer.note(`got endpoints(${client.endpoints.join(",")}) after sync`);
}

function syncError(cause: unknown, { globals, style, product }: SessionOptions): unknown {
  // etcdctl treats a rejected certificate as a server error (4), not as a connection failure (2).
  if (globals.certFile !== null && isClosedByTlsServer(cause)) return cause;
  // Many unresponsive endpoints can exhaust --total-timeout. Exit with 2, because scripts read 4 as "key
  // not found".
  if (style !== "keys" || !(isConnectionFailure(cause) || isDeadline(cause))) return cause;
  const message = describeFailure(cause, style, product).text.replace(/\n$/, "");
  return new KvctlError("E_AWAY", message, { exitCode: ExitCode.NoConnection, cause });
}

/**
 * Moves a responsive endpoint to the front. Otherwise a recursive read would spend its long timeout on a hung
 * server.
 *
 * @throws {ClientError} if no endpoint responds within `timeoutMs`; the session is then closed
 */
export async function selectResponsiveEndpoint(
  { client, signal }: Session,
  timeoutMs: number,
): Promise<void> {
  if (client.endpoints.length < 2) return;
  try {
    await client.version({ signal, timeoutMs });
  } catch (error) {
    // Any response will do, including an error from a proxy that serves only the keys API.
    if (error instanceof EtcdError || (error instanceof ClientError && !isConnectionFailure(error))) return;
    await client.close();
    throw error;
  }
}

/** Connection settings for callers that do not use the v2 client. */
export interface DialOptions {
  /** URLs without a path. */
  readonly endpoints: readonly string[];
  /** Options for node:tls, or null if no TLS files are set. */
  readonly tls: ReturnType<typeof secureContextOptions> | null;
}

/**
 * Returns the configured endpoints and TLS options.
 *
 * @throws {KvctlError} if a TLS file is invalid
 */
export function dialOptions(globals: GlobalOptions): DialOptions {
  const tls = readTlsFiles(globals);
  const endpoints = endpointsOf(globals);
  if (globals.caFile === null && endpoints.some((url) => /^https:/i.test(url))) trustSystemCas();
  return {
    endpoints: endpoints.map(parseEndpoint),
    tls: tls === null ? null : secureContextOptions(tls),
  };
}
