// A command's connection to the cluster: certificates read, password known, endpoints synchronised.
// Loaded only by commands that talk to a server.

import { constants } from "node:buffer";
import { Client, ClientError, EtcdError, parseEndpoint } from "@kv/client";
import type { TlsOptions } from "@kv/client";
import { usableFromHere } from "./advertised.ts";
import type { Credentials } from "./credentials.ts";
import { KvctlError } from "./errors.ts";
import { ExitCode } from "./exit-codes.ts";
import { describeFailure, isConnectionFailure, isDeadline } from "./failure.ts";
import type { FailureStyle } from "./failure.ts";
import type { GlobalOptions } from "./globals.ts";
import { HttpTransport, secureContextOptions } from "./http-transport.ts";
import type { Printer } from "./print.ts";
import { renewEndpoints } from "./renewed-endpoints.ts";
import { trustSystem } from "./system-authorities.ts";
import { readOwnFile } from "./text-file.ts";

/** Leaves a write time of the 5 s that a command has by default. */
const LEADER_SEARCH_MAX_MS = 3_000;

/** An open client and the time that is left. */
export interface Session extends AsyncDisposable {
  readonly client: Client;
  /** Aborted when --total-timeout is over. Not for watches. */
  readonly signal: AbortSignal | undefined;
  /** Whether the endpoints are those that the members advertise. */
  readonly isAdvertised: boolean;
}

/** What {@link openSession} needs. */
export interface SessionOptions {
  readonly globals: GlobalOptions;
  readonly printer: Printer;
  readonly style: FailureStyle;
  readonly credentials: Credentials | undefined;
  /** Whether an endpoint that hangs is left for another one, instead of waited for, and members that come later are found. */
  readonly leavesHanging: boolean;
  /** Whether --timeout is for connecting alone, because answers may take for ever. */
  readonly limitsDialing?: boolean;
  /** Whether answers may be long in the making. */
  readonly lists?: boolean;
  /** Whether something is to be changed. */
  readonly writes?: boolean;
  /** Called before each request that is no read. */
  readonly onChange?: () => void;
  /** Whether to synchronise, unless the user forbids it. */
  readonly sync: boolean;
}

/**
 * Connects to the cluster.
 *
 * @throws {KvctlError} for bad files, and if no endpoint can be reached
 * @throws what the client throws
 */
export async function openSession(options: SessionOptions): Promise<Session> {
  const { globals, printer, style, credentials, sync, leavesHanging } = options;
  const { limitsDialing = false, lists = false, writes = false } = options;
  const transport = openTransport(globals, limitsDialing || lists ? globals.timeoutMs : 0);
  const { timeoutMs, totalTimeoutMs } = lists ? globals.listing : globals;
  const signal = deadline(totalTimeoutMs);
  const { discoverySrv } = globals;
  const discovered = discoverySrv === null ? null : await discover(discoverySrv, signal);
  const clientOf = (endpoints: readonly string[]): Client =>
    new Client({
      endpoints,
      endpointOrder: discovered === null ? "random" : "given", // by the priority in DNS
      timeoutMs,
      timeoutCovers: "head", // as etcdctl: a large answer may take as long as it comes
      rounds: 1, // as etcdctl, whose list of failures has a line for each endpoint
      // As etcdctl one endpoint after the other, each for as long as --timeout.
      patienceMs: leavesHanging ? undefined : 0,
      // Whoever lists or exports a million keys wants them all: as much as fits into one text.
      responseLimitBytes: constants.MAX_STRING_LENGTH,
      transport,
      credentials,
      onRequest: (request) => {
        if (request.method !== "GET" && request.method !== "HEAD") options.onChange?.();
        if (globals.debug) printer.request(request);
      },
    });
  let client = clientOf(discovered ?? globals.endpoints);
  let isAdvertised = false;
  if (sync && globals.sync) {
    const asked = client.endpoints;
    await synchronise(client, { globals, printer, style, signal });
    const usable = usableFromHere(client.endpoints, asked);
    isAdvertised = usable !== asked;
    // The former one has nothing of its own to close: both send by one transport.
    if (usable !== client.endpoints) client = clientOf(usable);
  }
  // A member that has lost the others, or whose disk hangs, lets a write wait until its time is over; and that must not be sent a
  // second time. Where none is found, the write says why.
  if (writes && client.endpoints.length > 1)
    await client.chooseEndpoint({ timeoutMs: Math.min(globals.timeoutMs || Infinity, LEADER_SEARCH_MAX_MS) });
  if (globals.debug) printer.error(`Cluster-Endpoints: ${client.endpoints.join(", ")}`);
  const stopRenewing = leavesHanging && isAdvertised ? renewEndpoints(client) : null;
  const close = (): Promise<void> => {
    stopRenewing?.();
    return client.close();
  };
  return { client, signal, isAdvertised, [Symbol.asyncDispose]: close };
}

/**
 * What requests are sent with: certificates and proxy as the user names them.
 *
 * @throws {KvctlError} for bad files
 */
export function openTransport(globals: GlobalOptions, dialTimeoutMs: number = 0): HttpTransport {
  return new HttpTransport(readTlsFiles(globals), globals.proxy, dialTimeoutMs);
}

/** Aborted when the time is over; undefined without a limit, or with one that Node's timers do not reach (24.8 days). */
function deadline(afterMs: number): AbortSignal | undefined {
  const wholeMs = Math.ceil(afterMs);
  return wholeMs === 0 || wholeMs >= 2 ** 31 ? undefined : AbortSignal.timeout(wholeMs);
}

async function discover(domain: string, signal: AbortSignal | undefined): Promise<readonly string[]> {
  const { discoverEndpoints } = await import("./srv.ts");
  return discoverEndpoints(domain, signal);
}

async function synchronise(
  client: Client,
  options: Pick<SessionOptions, "globals" | "printer" | "style"> & {
    readonly signal: AbortSignal | undefined;
  },
): Promise<void> {
  const { globals, printer, style, signal } = options;
  if (globals.debug) printer.error(`start to sync cluster using endpoints(${client.endpoints.join(",")})`);
  try {
    await client.sync({ signal, timeoutMs: globals.timeoutMs });
  } catch (cause) {
    if (cause instanceof ClientError && cause.code === "E_NO_ENDPOINTS") {
      const message =
        "etcd cluster has no published client endpoints.\n" +
        `Try '--no-sync' if you want to access non-published client endpoints(${client.endpoints.join(",")}).\n` +
        `Error:  ${cause.message}`;
      throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.ServerError, cause });
    }
    // Many endpoints that are silent outlast --total-timeout, too. 4 would tell a script that there is no such key.
    if (style === "keys" && (isConnectionFailure(cause) || isDeadline(cause))) {
      const message = describeFailure(cause, style).text.replace(/\n$/, "");
      throw new KvctlError("E_COMMAND", message, { exitCode: ExitCode.NoConnection, cause });
    }
    throw cause;
  }
  if (globals.debug) printer.error(`got endpoints(${client.endpoints.join(",")}) after sync`);
}

/**
 * Makes an endpoint that answers the first to be asked. Who gives a server minutes for a listing would else wait as long
 * for one that hangs.
 *
 * @throws {ClientError} when none answers within `timeoutMs`; then the session is closed
 */
export async function leaveSilent({ client, signal }: Session, timeoutMs: number): Promise<void> {
  if (client.endpoints.length < 2) return;
  try {
    await client.version({ signal, timeoutMs });
  } catch (error) {
    // Any answer will do, also that of a proxy which knows nothing but keys.
    if (error instanceof EtcdError || (error instanceof ClientError && !isConnectionFailure(error))) return;
    await client.close();
    throw error;
  }
}

/** Where servers are, for who speaks to them without a client. */
export interface DialOptions {
  /** URLs without a path. */
  readonly endpoints: readonly string[];
  /** As node:tls takes them; null without any. */
  readonly tls: ReturnType<typeof secureContextOptions> | null;
}

/**
 * Endpoints and certificates as the user names them.
 *
 * @throws {KvctlError} for bad files
 */
export function dialOptions(globals: GlobalOptions): DialOptions {
  const tls = readTlsFiles(globals);
  if (globals.caFile === null && globals.endpoints.some((url) => /^https:/i.test(url))) trustSystem();
  return {
    endpoints: globals.endpoints.map(parseEndpoint),
    tls: tls === null ? null : secureContextOptions(tls),
  };
}

function readTlsFiles(globals: GlobalOptions): TlsOptions | null {
  const { certFile, keyFile, caFile } = globals;
  if ((certFile === null) !== (keyFile === null)) {
    const files = `key: ${keyFile ?? ""}, cert: ${certFile ?? ""}`;
    throw new KvctlError("E_FILE", `KeyFile and CertFile must both be present[${files}]`);
  }
  if (certFile === null && caFile === null) return null;
  const tls = { ca: readTlsFile(caFile), cert: readTlsFile(certFile), key: readTlsFile(keyFile) };
  try {
    process.getBuiltinModule("node:tls").createSecureContext(secureContextOptions(tls));
  } catch (cause) {
    const files = [caFile, certFile, keyFile].filter((file) => file !== null).join(", ");
    const reason = cause instanceof Error ? cause.message : String(cause);
    const help = Buffer.from(tls.key ?? "").includes("ENCRYPTED")
      ? ": the key has a password; `openssl pkey -in OLD -out NEW` writes it without"
      : "";
    throw new KvctlError("E_FILE", `Error:  ${files}: ${reason}${help}`, { cause });
  }
  return tls;
}

function readTlsFile(path: string | null): Uint8Array | undefined {
  return path === null ? undefined : readOwnFile(path);
}
