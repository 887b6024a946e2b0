// Adapts the client's requests to the page, which a reverse proxy may serve under a path and behind its own login.
// Credentials are never in cookies, so other pages cannot use them.

import { ClientError, type TransportRequest, type TransportResponse } from "@kv/client";
import { FetchTransport } from "@kv/client/internal";

const PROXY_RESPONSE_MESSAGE =
  "the response did not come from kvd. If a proxy requires a login, log in from another tab";

const ownBuild = globalThis.document?.documentElement.dataset["build"] ?? null;
let whenOutdated = (): void => undefined;

/** Registers a callback for when the server's build differs from the page's, as after an upgrade. */
export function onOutdated(callback: () => void): void {
  whenOutdated = callback;
}

/** Resolves `path`, such as `/v2/keys/a`, against the parent of `/ui/`. */
export function urlOf(path: string): string {
  return new URL("../", globalThis.location.href).href + path.slice(1);
}

/** Sends requests with one `Authorization` header, or with none. */
export class PageTransport extends FetchTransport {
  // With this header, kvd omits the Basic challenge that would open the browser's password prompt.
  readonly #headers: Record<string, string> = { "x-requested-with": "XMLHttpRequest" };

  constructor(authorization: string | null) {
    super();
    if (authorization !== null) this.#headers["authorization"] = authorization;
  }

  override async send(request: TransportRequest): Promise<TransportResponse> {
    const headers = { ...request.headers, ...this.#headers };
    const response = await super
      .send({ ...request, endpoint: urlOf("/").slice(0, -1), headers })
      .catch(explain);
    const build = response.header("x-kv-console");
    if (build !== null && ownBuild !== null && build !== ownBuild) whenOutdated();
    // Status 0 is a redirect, which kvd never sends here. A login page with status 200 is no successful write.
    const isPage = response.header("content-type")?.startsWith("text/html") === true;
    if (response.status === 0 || (response.status < 300 && isPage))
      throw new ClientError("E_BAD_RESPONSE", PROXY_RESPONSE_MESSAGE);
    return response;
  }
}

/** Replaces the browser's text, such as "Failed to fetch" or "Load failed". */
function explain(cause: unknown): never {
  throw new ClientError("E_CONNECTION", "the server is not responding", { cause, outcomeUnknown: true });
}
