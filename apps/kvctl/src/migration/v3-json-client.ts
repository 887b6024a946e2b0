// Writes keys to etcd 3 through its JSON gateway, one POST per key. This reuses kvctl's HTTP transport
// instead of requiring gRPC, HTTP/2 and etcd's schemas.

import { textToBytes } from "@kv/store";
import type { Credentials } from "../connection/credentials.ts";
import { KvctlError, failure } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import type { HttpTransport } from "../connection/http-transport.ts";

/** Keys with the same TTL that are written within this window share a lease. */
const LEASE_SHARED_MS = 500;
/**
 * gRPC codes that justify trying another member: `Canceled` (the member is stopping), `DeadlineExceeded` and
 * `Unavailable`.
 */
const TRANSIENT_CODES: ReadonlySet<unknown> = new Set([1, 4, 14]);
/** Transient errors that arrive with another status. etcd 3.4 reports a deadline or a cancellation as `Unknown`. */
const TRANSIENT_MESSAGE =
  /context deadline exceeded|(context|request) cancell?ed|not capable|not supported for learner|too many requests|proposal dropped/;
/** The gRPC code for an invalid auth token. */
const UNAUTHENTICATED = 16;
const LOGIN_PATH = "/v3/auth/authenticate";

interface Lease {
  readonly id: Promise<string>;
  readonly grantedAtMs: number;
}

/** A minimal etcd 3 client with failover between endpoints. */
export class V3JsonClient {
  readonly #transport: HttpTransport;
  readonly #endpoints: readonly string[];
  readonly #timeoutMs: number;
  /** The index of the endpoint that responded last. */
  #current = 0;
  #user: Credentials | null = null;
  #token: string | null = null;
  #renewal: Promise<void> | null = null;
  readonly #leases = new Map<number, Lease>();

  /** `endpoints` are URLs without a path. The client takes ownership of the transport. */
  constructor(
    transport: HttpTransport,
    options: { readonly endpoints: readonly string[]; readonly timeoutMs: number },
  ) {
    this.#transport = transport;
    this.#endpoints = options.endpoints;
    this.#timeoutMs = options.timeoutMs;
  }

  /** Authenticates, and sends subsequent requests as `user`. */
  async logIn(user: Credentials): Promise<void> {
    try {
      const { token } = await this.#post(LOGIN_PATH, { name: user.username, password: user.password });
      this.#token = String(token);
      this.#user = user;
    } catch (error) {
      // As in etcdctl, a user does no harm if the server needs none.
      if (!(error instanceof KvctlError && error.message.includes("authentication is not enabled")))
        throw error;
    }
  }

  /** Writes a key. `ttl` is in seconds, or null for no expiry. */
  async put(key: string, value: string, ttl: number | null): Promise<void> {
    try {
      const lease = ttl === null ? {} : { lease: await this.#leaseOf(ttl) };
      await this.#post("/v3/kv/put", { key: base64(key), value: base64(value), ...lease });
    } catch (cause) {
      if (!(cause instanceof KvctlError)) throw cause;
      throw new KvctlError(cause.code, `${cause.message} (${key})`, { exitCode: cause.exitCode, cause });
    }
  }

  close(): Promise<void> {
    return this.#transport.close();
  }

  #leaseOf(ttl: number): Promise<string> {
    const known = this.#leases.get(ttl);
    const now = performance.now();
    if (known !== undefined && now - known.grantedAtMs < LEASE_SHARED_MS) return known.id;
    const id = this.#post("/v3/lease/grant", { TTL: ttl }).then((reply) => String(reply["ID"]));
    this.#leases.set(ttl, { id, grantedAtMs: now });
    return id;
  }

  /** Sends a request, failing over to the next endpoint on errors. Repeating these requests is harmless. */
  async #post(path: string, body: object): Promise<Readonly<Record<string, unknown>>> {
    const reasons: string[] = [];
    for (let i = 0; i < this.#endpoints.length; i++) {
      const number = (this.#current + i) % this.#endpoints.length;
      const endpoint = this.#endpoints[number] ?? "";
      const reply = await this.#postTo(endpoint, path, JSON.stringify(body));
      if (typeof reply !== "string") {
        this.#current = number;
        return reply;
      }
      reasons.push(`${endpoint}: ${reply}`);
    }
    throw new KvctlError("E_AWAY", `Error:  all endpoints failed: ${reasons.join("; ")}`, {
      exitCode: ExitCode.ServerError,
    });
  }

  /** Returns the response, or the reason for trying another endpoint. */
  async #postTo(
    endpoint: string,
    path: string,
    body: string,
  ): Promise<Readonly<Record<string, unknown>> | string> {
    const token = path === LOGIN_PATH ? null : this.#token; // etcd rejects a stale token even on login
    const headers = {
      "content-type": "application/json",
      ...(token === null ? {} : { authorization: token }),
    };
    const signal = AbortSignal.timeout(this.#timeoutMs);
    let status: number;
    let text = "";
    try {
      const response = await this.#transport.send({ endpoint, path, method: "POST", headers, body, signal });
      ({ status } = response);
      const decoder = new TextDecoder();
      for await (const chunk of response.body) text += decoder.decode(chunk, { stream: true });
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      return signal.aborted ? `no response within ${this.#timeoutMs} ms` : error.message;
    }
    const reply = parseObject(text);
    if (status === 200 && reply !== null) return reply;
    if (reply !== null && (TRANSIENT_CODES.has(reply["code"]) || TRANSIENT_MESSAGE.test(reasonIn(reply))))
      return reasonIn(reply);
    if (reply?.["code"] === UNAUTHENTICATED && path !== LOGIN_PATH) {
      await this.#renewToken(token);
      return reasonIn(reply);
    }
    if (reply === null && status >= 500) return `status ${status}`; // a proxy without a healthy backend
    const reason =
      reply === null
        ? `status ${status}: the endpoint does not serve the v3 JSON API (/v3)`
        : reasonIn(reply);
    throw failure(`${endpoint}: ${reason}`);
  }

  /**
   * Renews a rejected token. Members keep tokens in memory and lose them on restart, and tokens can expire
   * within minutes.
   */
  async #renewToken(rejected: string | null): Promise<void> {
    if (this.#user === null || rejected !== this.#token) return; // another request has already renewed it
    this.#renewal ??= this.logIn(this.#user).finally(() => (this.#renewal = null));
    await this.#renewal;
  }
}

function reasonIn({ error, message }: Readonly<Record<string, unknown>>): string {
  const reason = error ?? message;
  return typeof reason === "string" ? reason : "unknown error";
}

/** Encodes the raw bytes that `text` represents, so that non-UTF-8 key names stay distinct. */
function base64(text: string): string {
  return Buffer.from(textToBytes(text)).toString("base64");
}

/** Returns null unless `json` is an object. */
function parseObject(json: string): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(json);
    return typeof value === "object" && value !== null ? { ...value } : null;
  } catch {
    return null;
  }
}
