// A closed-loop write load that records acknowledged writes, so that a test can check that none was lost or
// changed.

import { setTimeout as delay } from "node:timers/promises";
import { keys } from "./keys.ts";
import type { Node } from "./keys.ts";

const WRITE_TIMEOUT_MS = 2_000;

/** Writes unique keys under `/load`, each one once. */
export class WriteLoad {
  /** The acknowledged nodes by key. */
  readonly acknowledged = new Map<string, Node>();
  readonly #writers: Promise<void>[];
  readonly #stop = new AbortController();
  #whenCount = Number.POSITIVE_INFINITY;
  #reached = Promise.withResolvers<void>();
  #next = 0;

  /**
   * Starts `writers` clients. Each one moves to the next of `baseUrls` when a request fails. A pause between requests
   * leaves CPU time for members that start under the load.
   */
  constructor(baseUrls: readonly string[], writers: number, pauseMs = 0) {
    this.#writers = Array.from({ length: writers }, (_, n) => this.#write(baseUrls, n, pauseMs));
  }

  /** Resolves when `count` more writes have been acknowledged. */
  more(count: number): Promise<void> {
    this.#reached = Promise.withResolvers();
    this.#whenCount = this.acknowledged.size + count;
    return this.#reached.promise;
  }

  /** Stops the clients and waits for their last requests. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all(this.#writers);
  }

  /**
   * Compares a server's keys with the acknowledged writes.
   *
   * @returns the expected and actual node of each key that differs.
   */
  async differences(
    baseUrl: string,
  ): Promise<readonly { readonly expected: Node; readonly found: Node | null }[]> {
    const { body } = await keys("GET", baseUrl, "/load?quorum=true");
    const found = new Map((body.node?.nodes ?? []).map((node) => [node.key, node]));
    const wrong = [];
    for (const [key, expected] of this.acknowledged) {
      const node = found.get(key) ?? null;
      const isSame =
        node !== null &&
        node.value === expected.value &&
        node.createdIndex === expected.createdIndex &&
        node.modifiedIndex === expected.modifiedIndex;
      if (!isSame) wrong.push({ expected, found: node });
    }
    return wrong;
  }

  async #write(baseUrls: readonly string[], writer: number, pauseMs: number): Promise<void> {
    let at = writer;
    while (!this.#stop.signal.aborted) {
      const path = `/load/${this.#next++}`;
      const baseUrl = baseUrls[at % baseUrls.length] ?? "";
      const options = { form: { value: `${writer}` }, timeoutMs: WRITE_TIMEOUT_MS };
      // A request without a response may or may not have been applied, so its key is not checked.
      const response = await keys("PUT", baseUrl, path, options).catch(() => null);
      if (response?.body.node === undefined) at++;
      else this.#acknowledge(response.body.node);
      if (pauseMs > 0) await delay(pauseMs);
    }
  }

  #acknowledge(node: Node): void {
    this.acknowledged.set(node.key ?? "", node);
    if (this.acknowledged.size >= this.#whenCount) this.#reached.resolve();
  }
}
