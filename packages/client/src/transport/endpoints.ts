// Tracks the order in which to try endpoints. The client pins one endpoint until it fails, so that an
// application normally reads its own writes.

import { ClientError } from "../errors.ts";

/**
 * `random` shuffles the endpoints to spread clients across members. `given` tries them in the listed order.
 */
export type EndpointOrder = "random" | "given";

type Scheme = "http" | "https";

/** The endpoints of a cluster and the order in which to try them. */
export class Endpoints {
  readonly #order: EndpointOrder;
  readonly #random: () => number;
  #defaultScheme: Scheme = "http";
  /** The endpoints as they were given, with or without a scheme. */
  #given: readonly string[] = [];
  #endpoints: readonly string[] = [];
  #pinned = 0;
  /** The endpoints whose last response kept the connection open. */
  readonly #keepAliveEndpoints = new Set<string>();

  /**
   * @param options.random uniform in [0, 1), like `Math.random`
   * @throws {ClientError} E_CONFIG, E_NO_ENDPOINTS
   */
  constructor(endpoints: readonly string[], options: { order: EndpointOrder; random: () => number }) {
    this.#order = options.order;
    this.#random = options.random;
    this.replace(endpoints);
  }

  /** All endpoints, in shuffled or given order. */
  get all(): readonly string[] {
    return this.#endpoints;
  }

  /** @internal Like `parseEndpoint`, but with this list's default scheme. */
  parse(text: string): string {
    return canonicalForm(text, this.#defaultScheme);
  }

  /** @internal Makes https the scheme of the endpoints that were given without one. */
  defaultToHttps(): void {
    this.#defaultScheme = "https";
    if (this.#given.some((text) => !text.includes("://"))) this.replace(this.#given);
  }

  /** Returns the endpoints to try for one request, starting with the pinned one. */
  inOrder(): string[] {
    return [...this.#endpoints.slice(this.#pinned), ...this.#endpoints.slice(0, this.#pinned)];
  }

  /** Pins `endpoint` if it is still in the list. */
  pin(endpoint: string): void {
    const offset = this.#endpoints.indexOf(endpoint);
    if (offset >= 0) this.#pinned = offset;
  }

  /** If `endpoint` is pinned, pins the next one instead. */
  unpin(endpoint: string): void {
    if (this.#endpoints[this.#pinned] !== endpoint) return;
    this.#pinned = (this.#pinned + 1) % this.#endpoints.length;
  }

  /**
   * Records a response. An endpoint that starts closing connections is shutting down, so this unpins it
   * before a request is lost there. A proxy that always closes connections stays pinned.
   */
  recordResponse(endpoint: string, isConnectionEnded: boolean): void {
    if (!isConnectionEnded) this.#keepAliveEndpoints.add(endpoint);
    else if (this.#keepAliveEndpoints.delete(endpoint)) this.unpin(endpoint);
  }

  /**
   * Replaces the list. The pinned endpoint stays pinned if the new list contains it.
   *
   * @throws {ClientError} E_CONFIG for an invalid URL, or E_NO_ENDPOINTS for an empty list. The list is then
   *   unchanged.
   */
  replace(endpoints: readonly string[]): void {
    const next = endpoints.map((text) => this.parse(text));
    if (next.length === 0) throw new ClientError("E_NO_ENDPOINTS", "there is no endpoint to connect to");
    if (this.#order === "random") shuffle(next, this.#random);

    const pinned = this.#endpoints[this.#pinned];
    this.#given = [...endpoints];
    this.#endpoints = next;
    this.#pinned = 0;
    if (pinned !== undefined) this.pin(pinned);
  }
}

/**
 * Returns the canonical form of an endpoint: scheme, host and port. The scheme defaults to http.
 *
 * @throws {ClientError} E_CONFIG if the text is not an http or https URL, or has credentials, a path or a
 *   query
 */
export function parseEndpoint(text: string): string {
  return canonicalForm(text, "http");
}

function canonicalForm(text: string, defaultScheme: Scheme): string {
  if (text.trim() === "") throw new ClientError("E_CONFIG", "endpoint is empty");
  // Without this check, "http:/host" would be read as the host "http" with a path.
  if (!text.includes("://") && /^https?:(?!\d+\/?$)|^[a-z]+(?::\/|\/\/)./i.test(text)) {
    const problem = "has a malformed scheme; expected http:// or https://";
    throw new ClientError("E_CONFIG", `endpoint ${JSON.stringify(withoutUserinfo(text))} ${problem}`);
  }
  const absolute = text.includes("://") ? text : `${defaultScheme}://${text}`;
  const url = URL.canParse(absolute) ? new URL(absolute) : null;
  if (url === null || url.host === "") {
    throw new ClientError("E_CONFIG", `endpoint ${JSON.stringify(withoutUserinfo(text))} is not a URL`);
  }
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw new ClientError(
      "E_CONFIG",
      `endpoint scheme must be http or https, got ${url.protocol}//${url.host}`,
    );
  }
  if (url.username !== "" || url.password !== "") {
    throw new ClientError(
      "E_CONFIG",
      `endpoint ${url.origin} must not contain credentials; use the credentials option`,
    );
  }
  if (url.pathname !== "/" || url.search !== "" || url.hash !== "") {
    throw new ClientError("E_CONFIG", `endpoint ${url.origin} must not have a path or a query`);
  }
  return url.origin;
}

/** Strips possible credentials, up to the last "@", from text that is not a valid URL. */
function withoutUserinfo(text: string): string {
  const end = text.lastIndexOf("@") + 1;
  if (end === 0) return text;
  const scheme = /^[a-z][a-z0-9+.-]*:\/\//i.exec(text)?.[0] ?? "";
  return scheme + text.slice(end);
}

function shuffle(items: string[], random: () => number): void {
  for (let i = items.length - 1; i > 0; i--) {
    const j = Math.floor(random() * (i + 1));
    [items[i], items[j]] = [items[j]!, items[i]!]; // 0 <= j <= i < length
  }
}

const DEFAULT_ENDPOINTS = ["127.0.0.1:2379"];
/** Matches the ways to write the default endpoint, or only its host or port. */
const DEFAULT_ADDRESS = /^((http:\/\/)?(127\.0\.0\.1|localhost)(:2379)?\/?|2379|)$/;
/** Matches the names under which other clients take a server's address. */
const ADDRESS_OPTION = /^(endpoint|host(name)?|port|(base)?ur[il]|server|node|addr(ess|esse)?)s?$/i;

/**
 * Returns the endpoints in the client's options, or the default.
 *
 * @throws {ClientError} E_CONFIG if untyped code passes an address in another form, which the default would replace
 */
export function endpointsOf(options: {
  readonly endpoints?: readonly string[] | undefined;
}): readonly string[] {
  const { endpoints } = options;
  if (typeof endpoints === "object" && endpoints !== null && Symbol.iterator in endpoints) return endpoints;
  const isBare = typeof options !== "object" || Array.isArray(options) || options instanceof URL;
  const addresses: unknown[] = isBare
    ? [options]
    : Object.entries(options).flatMap(([name, value]) => (ADDRESS_OPTION.test(name) ? (value ?? []) : []));
  if (addresses.every((address) => DEFAULT_ADDRESS.test(String(address)))) return DEFAULT_ENDPOINTS;
  throw new ClientError("E_CONFIG", 'pass the address as new Client({ endpoints: ["http://HOST:2379"] })');
}
