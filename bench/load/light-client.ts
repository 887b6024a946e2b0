// A low-overhead client, so that a machine with few cores measures the server. The test harness's client uses
// six times as much CPU per request.

import { Pool } from "undici";
import type { Dispatcher } from "undici";

const TXN_WRITES_MAX = 128;

const FORM = { "content-type": "application/x-www-form-urlencoded" };

/** A connection pool to one server, without pipelining. Disposing of it aborts pending requests. */
export class LightClient implements AsyncDisposable {
  readonly #pool: Pool;

  constructor(url: string, connections: number) {
    this.#pool = new Pool(url, { connections, pipelining: 1 });
  }

  /** @throws {Error} unless the response is a success or 404. */
  async get(path: string): Promise<void> {
    await this.send({ method: "GET", path: `/v2/keys${path}` });
  }

  /** Sends `value` without form encoding. @throws {Error} unless the write is acknowledged. */
  async put(path: string, value: string): Promise<void> {
    await this.send({ method: "PUT", path: `/v2/keys${path}`, headers: FORM, body: `value=${value}` });
  }

  /** Sends a JSON body, if any, and returns the response text. @throws {Error} unless the response is a success. */
  async post(path: string, json?: object): Promise<string> {
    const { statusCode, body } = await this.#pool.request({
      method: "POST",
      path,
      body: JSON.stringify(json),
    });
    const text = await body.text();
    if (statusCode >= 300) throw new Error(`POST ${path} returned ${statusCode}: ${text}`);
    return text;
  }

  /** Sets `count` keys with consecutive transactions. `fieldsOf` returns the fields of one write. */
  async setMany(count: number, fieldsOf: (n: number) => object): Promise<void> {
    for (let start = 0; start < count; start += TXN_WRITES_MAX) {
      const length = Math.min(TXN_WRITES_MAX, count - start);
      await this.post("/kv/txn", {
        writes: Array.from({ length }, (_, n) => ({ op: "set", ...fieldsOf(start + n) })),
      });
    }
  }

  /** Sends any request. @throws {Error} unless the response is a success, or 404 for a GET. */
  async send(request: Dispatcher.RequestOptions): Promise<void> {
    const { statusCode, body } = await this.#pool.request(request);
    await body.dump();
    const isExpected = statusCode < 300 || (statusCode === 404 && request.method === "GET");
    if (!isExpected) throw new Error(`${request.method} ${request.path} returned ${statusCode}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#pool.destroy();
  }
}
