// Sends requests to the member that served the page. Credentials are never in cookies, so other pages cannot
// use them.

import { encodeKey } from "../keys/path.ts";
import { escapeBytes } from "./wire.ts";

let authorization: string | null = null;
let whenOutdated = (): void => undefined;

/** Sets the `Authorization` header for later requests. Null removes it. */
export function authorize(header: string | null): void {
  authorization = header;
}

/** Registers a callback for when the server's build differs from the page's, as after an upgrade. */
export function onOutdated(callback: () => void): void {
  whenOutdated = callback;
}

const BUILD_HEADER = "X-Kv-Console";
/** Gives the reason why a request had no effect. The body may still say "Raft Internal Error". */
const REJECTED_HEADER = "X-Kv-Rejected";
const ownBuild = globalThis.document?.documentElement.dataset["build"] ?? null;

/** A failed request, with its HTTP status and etcd error code. Both are 0 if there was no response. */
export class ApiError extends Error {
  override readonly name = "ApiError";
  readonly status: number;
  readonly code: number;

  constructor(status: number, code: number, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** The etcd error codes that the console handles. */
export const Code = {
  NotFound: 100,
  CompareFailed: 101,
  NotAFile: 102,
  NotADirectory: 104,
  Exists: 105,
  Unauthorized: 110,
  Unfinished: 300,
  LevelTooLow: 600,
  LeaseNotFound: 601,
  TooLarge: 602,
} as const;

/** The fields of a form. */
export type Form = Readonly<Record<string, string | Uint8Array>>;

/** Longer than the server's own timeout for committing a write. */
const WRITE_TIMEOUT_MS = 20_000;

/** Request options. */
export interface RequestOptions {
  readonly method?: "GET" | "POST" | "PUT" | "DELETE";
  /** Sent as a form; values may be bytes. */
  readonly form?: Form;
  readonly json?: object;
  readonly signal?: AbortSignal;
  /** The timeout for the whole request. The default is 20 s for writes and none for reads. */
  readonly timeoutMs?: number;
  /** Overrides the current credentials. */
  readonly authorization?: string;
}

const PROXY_RESPONSE_MESSAGE =
  "The response did not come from kvd. If a proxy requires a login, log in from another tab.";

/**
 * Detects a proxy's login page or a redirect to it. The page may have status 200, which must not be mistaken
 * for a successful write.
 */
function isFromProxy(response: Response): boolean {
  return response.type === "opaqueredirect" || (response.ok && isPage(response));
}

function isPage({ headers }: Response): boolean {
  return headers.get("Content-Type")?.startsWith("text/html") === true;
}

/**
 * Sends a request. `path`, such as `/v2/keys/a`, is relative to the parent of `/ui/`.
 *
 * @throws {ApiError}
 */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  // With this header, kvd omits the Basic challenge that would open the browser's password prompt.
  const headers = new Headers({ "X-Requested-With": "XMLHttpRequest" });
  const credentials = options.authorization ?? authorization;
  if (credentials !== null) headers.set("Authorization", credentials);
  if (options.json !== undefined) headers.set("Content-Type", "application/json");
  const form = options.form === undefined ? null : formBody(options.form);
  if (form !== null) headers.set("Content-Type", "application/x-www-form-urlencoded");
  const timeoutMs = options.timeoutMs ?? (options.method === undefined ? null : WRITE_TIMEOUT_MS);
  const signals = [options.signal ?? null, timeoutMs === null ? null : AbortSignal.timeout(timeoutMs)];
  // A stale transaction is a POST that only reads.
  const isWrite = (options.method ?? "GET") !== "GET" && !path.includes("stale=true");
  const caveat = isWrite ? " The write may still be applied." : "";
  let response: Response;
  try {
    response = await fetch(urlOf(path), {
      method: options.method ?? "GET",
      headers,
      // A reverse proxy may authenticate by cookie, password or certificate. kvd itself uses no cookies.
      credentials: "same-origin",
      // kvd never redirects these paths, so a redirect leads to a proxy's login page.
      redirect: "manual",
      cache: "no-store",
      body: form ?? (options.json === undefined ? null : JSON.stringify(options.json)),
      signal: AbortSignal.any(signals.filter((signal) => signal !== null)),
    });
  } catch {
    options.signal?.throwIfAborted();
    throw new ApiError(0, 0, `The server is not responding.${caveat}`);
  }
  const build = response.headers.get(BUILD_HEADER);
  if (build !== null && ownBuild !== null && build !== ownBuild) whenOutdated();
  if (isFromProxy(response)) throw new ApiError(0, 0, PROXY_RESPONSE_MESSAGE);
  if (!response.ok) throw await errorOf(response, caveat);
  return response;
}

/**
 * Sends a request and parses the JSON response.
 *
 * @throws {ApiError} also if the response is truncated or is a proxy's login page.
 */
export async function requestJson<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return readJson(await request(path, options), options.signal);
}

/** Handles a rejection: returns null for a missing key, and rethrows other errors. */
export function ignoreNotFound(error: unknown): null {
  if (error instanceof ApiError && error.code === Code.NotFound) return null;
  throw error;
}

/** Reads the whole response body. @throws {ApiError} */
export async function readBytes(response: Response, signal?: AbortSignal): Promise<Uint8Array> {
  try {
    return new Uint8Array(await response.arrayBuffer());
  } catch {
    signal?.throwIfAborted();
    throw new ApiError(0, 0, "The response was interrupted.");
  }
}

/** Parses a JSON response body. @throws {ApiError} */
async function readJson<T>(response: Response, signal?: AbortSignal): Promise<T> {
  const bytes = await readBytes(response, signal);
  try {
    return JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    throw new ApiError(0, 0, PROXY_RESPONSE_MESSAGE);
  }
}

/** Resolves `path` relative to the page, which a proxy may serve under a path prefix. */
export function urlOf(path: string): string {
  return new URL(`..${path}`, new URL("./", globalThis.location.href.replace(/[?#].*/s, ""))).href;
}

function formBody(form: Form): string {
  return Object.entries(form)
    .map(([name, value]) => `${name}=${typeof value === "string" ? encodeKey(value) : escapeBytes(value)}`)
    .join("&");
}

async function errorOf(response: Response, caveat: string): Promise<ApiError> {
  const text = await response.text().catch(() => "");
  try {
    const { errorCode, message, cause }: { errorCode?: number; message?: string; cause?: string } =
      JSON.parse(text);
    const reason = response.headers.get(REJECTED_HEADER);
    if (reason !== null) {
      const explanation = (cause || message || "no details").slice(0, 400);
      return new ApiError(response.status, errorCode ?? 0, `Request rejected (${reason}): ${explanation}.`);
    }
    if (errorCode === Code.Unfinished && cause)
      return new ApiError(
        response.status,
        errorCode,
        `Request not completed: ${cause.slice(0, 400)}.${caveat}`,
      );
    const detail = cause === undefined || cause === "" ? "" : ` (${cause.slice(0, 200)})`;
    return new ApiError(response.status, errorCode ?? 0, `${message ?? response.statusText}${detail}`);
  } catch {
    // A proxy's HTML error page is unreadable as a one-line message.
    const bodyText = isPage(response) ? "" : text.trim().slice(0, 200);
    return new ApiError(response.status, 0, bodyText || `The server returned HTTP ${response.status}.`);
  }
}
