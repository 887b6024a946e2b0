// Writes keys into an etcd 3 by its JSON gateway: one POST for each, over the HTTP that kvctl speaks anyway. gRPC would
// take a library, HTTP/2 and the schemas of etcd.

import { textToBytes } from "@kv/store";
import type { Credentials } from "../credentials.ts";
import { KvctlError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";
import type { HttpTransport } from "../http-transport.ts";

/** A lease serves the keys of the same TTL that are written within this time. */
const LEASE_SHARED_MS = 500;
/**
 * What gRPC answers when another member may do better: `Canceled`, by one that stops, `DeadlineExceeded` and
 * `Unavailable`.
 */
const PASSING: ReadonlySet<unknown> = new Set([1, 4, 14]);
/** What it answers to a token that it does not know. */
const UNAUTHENTICATED = 16;
const LOGIN_PATH = "/v3/auth/authenticate";

interface Lease {
  readonly id: Promise<string>;
  readonly grantedAtMs: number;
}

/** An open connection to a cluster of etcd 3. */
export class V3Gateway {
  readonly #transport: HttpTransport;
  readonly #endpoints: readonly string[];
  readonly #timeoutMs: number;
  /** Of the one that has answered last. */
  #current = 0;
  #user: Credentials | null = null;
  #token: string | null = null;
  #renewal: Promise<void> | null = null;
  readonly #leases = new Map<number, Lease>();

  /** `endpoints`: URLs without a path. The transport is closed with this. */
  constructor(
    transport: HttpTransport,
    options: { readonly endpoints: readonly string[]; readonly timeoutMs: number },
  ) {
    this.#transport = transport;
    this.#endpoints = options.endpoints;
    this.#timeoutMs = options.timeoutMs;
  }

  /** Sends the requests that follow as this user. */
  async logIn(user: Credentials): Promise<void> {
    const { token } = await this.#post(LOGIN_PATH, { name: user.username, password: user.password });
    this.#token = String(token);
    this.#user = user;
  }

  /** Writes a key; `ttl`: seconds to live, null for ever. */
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
    const id = this.#post("/v3/lease/grant", { TTL: ttl }).then((answer) => String(answer["ID"]));
    this.#leases.set(ttl, { id, grantedAtMs: now });
    return id;
  }

  /** Writing twice changes nothing, so what has failed at one endpoint is sent to the next. */
  async #post(path: string, body: object): Promise<Readonly<Record<string, unknown>>> {
    const reasons: string[] = [];
    for (let i = 0; i < this.#endpoints.length; i++) {
      const number = (this.#current + i) % this.#endpoints.length;
      const endpoint = this.#endpoints[number] ?? "";
      const answer = await this.#postTo(endpoint, path, JSON.stringify(body));
      if (typeof answer !== "string") {
        this.#current = number;
        return answer;
      }
      reasons.push(`${endpoint}: ${answer}`);
    }
    throw new KvctlError("E_AWAY", `Error:  no endpoint could do it: ${reasons.join("; ")}`, {
      exitCode: ExitCode.ServerError,
    });
  }

  /** The answer, or why another endpoint is to be asked. */
  async #postTo(
    endpoint: string,
    path: string,
    body: string,
  ): Promise<Readonly<Record<string, unknown>> | string> {
    const token = path === LOGIN_PATH ? null : this.#token; // a wrong one is refused there, too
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
      return signal.aborted ? `no answer within ${this.#timeoutMs} ms` : error.message;
    }
    const answer = parseObject(text);
    if (status === 200 && answer !== null) return answer;
    if (answer !== null && PASSING.has(answer["code"])) return reasonIn(answer);
    if (answer?.["code"] === UNAUTHENTICATED && path !== LOGIN_PATH) {
      await this.#renewToken(token);
      return reasonIn(answer);
    }
    if (answer === null && status >= 500) return `status ${status}`; // a proxy that reaches no member
    const reason = answer === null ? `status ${status}: it has no v3 API for JSON (/v3)` : reasonIn(answer);
    throw new KvctlError("E_COMMAND", `Error:  ${endpoint}: ${reason}`, { exitCode: ExitCode.ServerError });
  }

  /** A member keeps tokens in memory: one that was started anew refuses them. Some end after minutes. */
  async #renewToken(refused: string | null): Promise<void> {
    if (this.#user === null || refused !== this.#token) return; // there is another one already
    this.#renewal ??= this.logIn(this.#user).finally(() => (this.#renewal = null));
    await this.#renewal;
  }
}

/** Of an answer of the gateway that is an error. */
function reasonIn({ error, message }: Readonly<Record<string, unknown>>): string {
  const reason = error ?? message;
  return typeof reason === "string" ? reason : "an error without a reason";
}

/** Of the bytes that a text stands for: names that are not UTF-8 must not become one and the same. */
function base64(text: string): string {
  return Buffer.from(textToBytes(text)).toString("base64");
}

function parseObject(text: string): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : null;
  } catch {
    return null;
  }
}
