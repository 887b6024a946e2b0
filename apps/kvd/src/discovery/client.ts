// An HTTP client for a discovery service. It uses the v2 keys API under the token's path, which may be any
// path, and orders query parameters as etcd does.

import { connectionError } from "@kv/client/internal";
import { systemHosts } from "@kv/rafthttp/internal";
import { parseJson } from "@kv/shared/parse-json";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import { Agent, interceptors, ProxyAgent, request } from "undici";
import type { Dispatcher } from "undici";
import { z } from "zod";
import { withoutUserinfo } from "../config/secrets.ts";
import { KvdError } from "../errors.ts";
import { dialErrorText } from "../log/system-error.ts";

export interface DiscoveryNode {
  readonly key: string;
  /** "" for directories and deleted keys. */
  readonly value: string;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
  /** The children, unordered. */
  readonly nodes: readonly DiscoveryNode[];
}

/** The result of a request. Only `unreachable` is worth retrying. */
export type DiscoveryResult =
  | { readonly kind: "event"; readonly node: DiscoveryNode; readonly etcdIndex: number }
  | {
      readonly kind: "error";
      readonly errorCode: number;
      readonly message: string;
      readonly cause: string;
      readonly index: number;
    }
  /** The response is not from a v2 API. */
  | { readonly kind: "garbage" }
  /** The server did not respond or has no leader. */
  | { readonly kind: "unreachable"; readonly reason: string };

const REQUEST_TIMEOUT_MS = 5_000;
/**
 * The connect timeout per address of a multi-address host. By default Node.js gives each address but the last
 * at most 500 ms and does not retry it, so a distant service would be unreachable.
 */
const ATTEMPT_MS = REQUEST_TIMEOUT_MS / 4;
const REDIRECTS_MAX = 10;
const RESPONSE_MAX_BYTES = 1_048_576;

const node: z.ZodType<DiscoveryNode> = z.object({
  // The root directory (a token URL that ends in /v2/keys) has no key and no indexes.
  key: z.string().default(""),
  value: z.string().default(""),
  createdIndex: z.number().default(0),
  modifiedIndex: z.number().default(0),
  get nodes() {
    return z.array(node).default([]);
  },
});
const eventResponse = z.object({ node });
const errorResponse = z.object({
  errorCode: z.number(),
  message: z.string(),
  cause: z.string().default(""),
  index: z.number().default(0),
});

/** Parses the value of --discovery. @throws {KvdError} `E_DISCOVERY` */
export function parseTokenUrl(url: string): URL {
  const parsed = URL.parse(url);
  if (parsed !== null && /^https?:$/.test(parsed.protocol) && parsed.host !== "") return parsed;
  throw new KvdError("E_DISCOVERY", `invalid discovery URL ${JSON.stringify(url)}`, {
    fields: { code: "discovery-url-invalid" },
  });
}

/** Parses the value of --discovery-proxy, whose scheme is optional. @throws {KvdError} `E_DISCOVERY` */
export function parseProxyUrl(proxy: string): URL {
  const parsed = URL.parse(/^[a-z][a-z0-9+.-]*:\/\//i.test(proxy) ? proxy : `http://${proxy}`);
  if (parsed !== null && /^https?:$/.test(parsed.protocol)) return parsed;
  throw new KvdError(
    "E_DISCOVERY",
    `invalid proxy address ${JSON.stringify(withoutUserinfo(proxy))}: expected an http or https URL`,
    { fields: { code: "discovery-proxy-invalid" } },
  );
}

/** A client for one discovery token. It sends one request at a time. */
export class DiscoveryService {
  /** Scheme, host and port. */
  readonly origin: string;
  readonly #path: string;
  readonly #dispatcher: Dispatcher;

  /**
   * `url` is the token URL. `proxy` is an HTTP proxy, with or without `http://`, or null. `beforeTls` is
   * called before each https request, including redirected ones.
   *
   * @throws {KvdError} `E_DISCOVERY` if `url` or `proxy` is invalid.
   */
  constructor(url: string, proxy: string | null, beforeTls: () => void) {
    const parsed = parseTokenUrl(url);
    this.origin = parsed.origin;
    this.#path = parsed.pathname.replace(/\/+$/, "");
    // Follow redirects as etcd does: discovery services have redirected http to https.
    this.#dispatcher = dispatcherFor(proxy).compose(
      (dispatch) => (options, handler) => {
        if (String(options.origin).startsWith("https:")) beforeTls();
        return dispatch(options, handler);
      },
      interceptors.redirect({ maxRedirections: REDIRECTS_MAX }),
    );
  }

  /** Reads a key under the token. "" reads the token directory. */
  get(key: string): Promise<DiscoveryResult> {
    return this.#send("GET", `${key}?quorum=false&recursive=false&sorted=false`);
  }

  /** Creates a key. Fails if the key exists. */
  create(key: string, value: string): Promise<DiscoveryResult> {
    const body = new URLSearchParams({ value }).toString();
    return this.#send("PUT", `${key}?prevExist=false`, { body });
  }

  /** Waits, without a timeout, for a change to the key at or after `waitIndex`. */
  wait(
    key: string,
    { recursive, waitIndex }: { readonly recursive: boolean; readonly waitIndex: number },
  ): Promise<DiscoveryResult> {
    return this.#send("GET", `${key}?recursive=${recursive}&wait=true&waitIndex=${waitIndex}`, {
      isWait: true,
    });
  }

  close(): Promise<void> {
    return this.#dispatcher.destroy();
  }

  async #send(
    method: "GET" | "PUT",
    target: string,
    { isWait = false, body }: { readonly isWait?: boolean; readonly body?: string } = {},
  ): Promise<DiscoveryResult> {
    try {
      for (;;) {
        const response = await request(`${this.origin}${this.#path}${target}`, {
          dispatcher: this.#dispatcher,
          method,
          body: body ?? null,
          headers: body === undefined ? {} : { "content-type": "application/x-www-form-urlencoded" },
          headersTimeout: isWait ? 0 : REQUEST_TIMEOUT_MS,
          bodyTimeout: 0,
          signal: isWait ? null : AbortSignal.timeout(REQUEST_TIMEOUT_MS),
        });
        const text = await textOf(response.body);
        // An empty body means that the server timed out the watch.
        if (isWait && response.statusCode === 200 && text.trim() === "") continue;
        return parseResponse(response.statusCode, response.headers["x-etcd-index"], text);
      }
    } catch (error) {
      if (error instanceof KvdError) throw error;
      return { kind: "unreachable", reason: dialErrorText(error) ?? connectionError(error).message };
    }
  }
}

/** Creates the error for a discovery failure that has no more specific code. */
export function discoveryError(message: string, cause?: unknown): KvdError {
  return new KvdError("E_DISCOVERY", message, { fields: { code: "discovery-failed" }, cause });
}

function parseResponse(status: number, index: string | string[] | undefined, text: string): DiscoveryResult {
  if (status >= 500) return { kind: "unreachable", reason: `server returned status ${status}` };
  const json = parseJson(text);
  if (status < 300) {
    const event = eventResponse.safeParse(json);
    if (!event.success) return { kind: "garbage" };
    return { kind: "event", node: event.data.node, etcdIndex: Number(index ?? 0) };
  }
  const error = errorResponse.safeParse(json);
  return error.success ? { kind: "error", ...error.data } : { kind: "garbage" };
}

/**
 * Reads a response body.
 *
 * @throws {KvdError} `E_DISCOVERY` if it is larger than any plausible member list.
 */
async function textOf(body: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of body) {
    sizeBytes += chunk.length;
    if (sizeBytes > RESPONSE_MAX_BYTES) throw discoveryError("discovery: bad discovery endpoint");
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, sizeBytes).toString("utf8");
}

function dispatcherFor(proxy: string | null): Dispatcher {
  // This lookup keeps a late DNS result for the next attempt, which helps when the first name server is down.
  const { lookup } = systemHosts;
  const connect = {
    timeout: REQUEST_TIMEOUT_MS,
    autoSelectFamilyAttemptTimeout: ATTEMPT_MS,
    lookup,
    checkServerIdentity,
  };
  if (proxy === null) return new Agent({ connect });
  return new ProxyAgent({
    uri: parseProxyUrl(proxy).href,
    connect,
    proxyTls: connect,
    requestTls: { checkServerIdentity },
  });
}
