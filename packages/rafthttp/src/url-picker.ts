// Selects one of a member's peer URLs, and fails over to the next one on an error.

import { TransportError } from "./errors.ts";

/**
 * Parses a peer URL and returns its origin: scheme, host and port.
 *
 * @throws {TransportError} E_URL unless it is an http or https URL without a path.
 */
export function parsePeerUrl(text: string): string {
  if (!URL.canParse(text)) throw new TransportError("E_URL", `"${text}" is not a URL`);
  const url = new URL(text);
  const isPlain = url.pathname === "/" && url.search === "" && url.hash === "" && url.username === "";
  if ((url.protocol !== "http:" && url.protocol !== "https:") || !isPlain) {
    throw new TransportError("E_URL", `"${text}" is not an http or https URL without a path`);
  }
  return url.origin;
}

/** Cycles through the URLs of one member. */
export class UrlPicker {
  #origins: readonly string[];
  #currentOffset = 0;

  /** @throws {TransportError} E_URL for an invalid URL or an empty list. */
  constructor(urls: readonly string[]) {
    this.#origins = parseUrls(urls);
  }

  /**
   * Replaces the URLs. If they have changed, the picker restarts at the first one.
   *
   * @throws {TransportError} E_URL, in which case nothing changes.
   */
  update(urls: readonly string[]): void {
    const origins = parseUrls(urls);
    if (origins.join() !== this.#origins.join()) this.#currentOffset = 0;
    this.#origins = origins;
  }

  /** Returns the current origin. */
  pick(): string {
    return this.#origins[this.#currentOffset]!; // `parseUrls` rejects an empty list
  }

  /** Advances if `origin` is still current, so that concurrent failures of one URL advance only once. */
  reportFailure(origin: string): void {
    if (origin === this.pick()) this.#currentOffset = (this.#currentOffset + 1) % this.#origins.length;
  }
}

function parseUrls(urls: readonly string[]): readonly string[] {
  if (urls.length === 0) throw new TransportError("E_URL", "at least one peer URL is required");
  return urls.map(parsePeerUrl).toSorted();
}
