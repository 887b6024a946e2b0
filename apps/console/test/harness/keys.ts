// A minimal keys API client that acts as a concurrent writer in tests.

import { encodeKey } from "../../src/keys/path.ts";

/** A node in an API response. */
export interface Node {
  readonly key: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly ttl?: number;
  readonly modifiedIndex: number;
}

export class Keys {
  readonly #url: string;

  readonly #headers: Readonly<Record<string, string>>;

  constructor(serverUrl: string, authorization: string | null = null) {
    this.#headers = authorization === null ? {} : { authorization };
    this.#url = `${serverUrl}/v2/keys`;
  }

  encode(key: string): string {
    return encodeKey(key);
  }

  async put(key: string, value: string, fields: Readonly<Record<string, string>> = {}): Promise<Node> {
    return this.#send(key, "PUT", new URLSearchParams({ value, ...fields }));
  }

  /** Refreshes a key's TTL, which does not notify watchers. */
  async renew(key: string, ttl: number): Promise<void> {
    await this.#send(
      key,
      "PUT",
      new URLSearchParams({ ttl: String(ttl), refresh: "true", prevExist: "true" }),
    );
  }

  async putBytes(key: string, bytes: Uint8Array): Promise<void> {
    const value = Array.from(bytes, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const response = await fetch(`${this.#url}${encodeKey(key)}`, {
      method: "PUT",
      headers,
      body: `value=${value}`,
    });
    if (!response.ok) throw new Error(`PUT ${key}: ${response.status}`);
  }

  async remove(key: string, query: string = ""): Promise<void> {
    await this.#send(key, "DELETE", null, query);
  }

  async node(key: string): Promise<Node> {
    return this.#send(key, "GET", null);
  }

  /** Creates `count` keys named `00000`, `00001` and so on. */
  async fill(directory: string, count: number): Promise<void> {
    const names = Array.from({ length: count }, (_, at) => String(at).padStart(5, "0")).values();
    const write = async (): Promise<void> => {
      for (const name of names) await this.put(`${directory}/${name}`, "v");
    };
    await Promise.all(Array.from({ length: 64 }, write));
  }

  async #send(key: string, method: string, body: URLSearchParams | null, query: string = ""): Promise<Node> {
    const response = await fetch(`${this.#url}${encodeKey(key)}${query}`, {
      method,
      body,
      headers: this.#headers,
    });
    if (!response.ok) throw new Error(`${method} ${key}: ${response.status} ${await response.text()}`);
    const { node }: { node: Node } = await response.json();
    return node;
  }
}
