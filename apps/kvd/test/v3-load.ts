// A closed-loop load of v3 puts and transactions over gRPC, with a model of the keys that they must leave.
//
// In each step, a writer puts a new key and then sends a transaction. The transaction adds a leased child to that key,
// which moves it to `~value`, deletes an earlier key, and advances the writer's counter. It compares the counter's
// version, so the writer can repeat it until the outcome is known, and notices a lost or duplicated step.

import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";
import { until } from "../../../testing/harness/until.ts";
import { Client } from "./etcd/v3/client.ts";
import type { Message, Method } from "./etcd/v3/messages.ts";

const WRITE_TIMEOUT_MS = 2_000;
const READ_TIMEOUT_MS = 30_000;
/** How long a cluster may be unavailable. */
const OUTAGE = { timeoutMs: 120_000 };
const LEASE_TTL_SECONDS = 3_600;
const BINARY = "\xff\x00\xc3";

export class V3Load implements AsyncDisposable {
  /** The revisions of all acknowledged writes. */
  readonly revisions: number[] = [];
  /** Counters are relative keys with this prefix. The other keys have a slash before it. */
  readonly #prefix = `v3-load/${randomUUID()}/`;
  readonly #expected = new Map<string, Message>();
  /** The keys of puts without a response, which may or may not exist. */
  readonly #uncertain = new Set<string>();
  readonly #lease: bigint;
  readonly #done: Promise<unknown>;
  #state: "running" | "stopping" | "disposed" = "running";
  #stepCount = 0;

  /** Waits for the v3 API, and starts the writers. Each one moves to the next of `urls` when a request fails. */
  static async start(urls: readonly string[], writers: number, pauseMs = 0): Promise<V3Load> {
    using connection = new Connection(urls, 0);
    const { ID } = await connection.repeat("LeaseGrant", { TTL: LEASE_TTL_SECONDS });
    return new V3Load(urls, writers, pauseMs, ID);
  }

  private constructor(urls: readonly string[], writers: number, pauseMs: number, lease: bigint) {
    this.#lease = lease;
    this.#done = Promise.all(Array.from({ length: writers }, (_, n) => this.#write(urls, n, pauseMs)));
    this.#done.catch(() => {}); // `more` and `stop` report the error
  }

  /** Resolves when `count` more transactions have been acknowledged. */
  async more(count: number): Promise<void> {
    const target = this.#stepCount + count;
    await Promise.race([this.#done, until("v3 writes", () => this.#stepCount >= target || null, OUTAGE)]);
  }

  /** Waits until each writer has finished its step, which needs a quorum. */
  async stop(): Promise<void> {
    this.#state = "stopping";
    await this.#done;
  }

  /** Checks a member's values, revisions, versions and leases after `stop`, and returns the number of keys. */
  async verify(url: string): Promise<number> {
    using connection = new Connection([url], 0, READ_TIMEOUT_MS);
    const success = this.#ranges().map((range) => ({ request_range: range }));
    const { responses } = await connection.repeat("Txn", { success });
    const found: Message[] = responses.flatMap((response: Message) => response["response_range"].kvs ?? []);
    const certain = found.filter(({ key }) => !this.#uncertain.has(key));
    expect(Object.fromEntries(certain.map((kv) => [kv["key"], kv])), `v3 keys at ${url}`).toStrictEqual(
      Object.fromEntries(this.#expected),
    );
    return found.length;
  }

  /** Revokes the lease, checks that its keys are gone, and deletes the other keys. */
  async deleteKeys(url: string): Promise<void> {
    using connection = new Connection([url], 0, READ_TIMEOUT_MS);
    await until(
      "the end of the lease",
      async () => {
        await connection.attempt("LeaseRevoke", { ID: this.#lease });
        const { TTL } = await connection.repeat("LeaseTimeToLive", { ID: this.#lease });
        return TTL === -1 || null;
      },
      OUTAGE,
    );
    for (const [key, { lease }] of this.#expected) if (lease !== undefined) this.#expected.delete(key);
    await this.verify(url);
    for (const range of this.#ranges()) await connection.repeat("DeleteRange", range);
  }

  /** Stops the writers without waiting for a quorum. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#state = "disposed";
    await Promise.allSettled([this.#done]);
  }

  #ranges(): Message[] {
    return [this.#prefix, `/${this.#prefix}`].map((key) => ({ key, range_end: `${key}\xff` }));
  }

  async #write(urls: readonly string[], writer: number, pauseMs: number): Promise<void> {
    using connection = new Connection(urls, writer);
    const counter = `${this.#prefix}${writer}`;
    for (let step = 0; this.#state === "running"; step++) {
      const put = { key: `/${counter}/${step}`, value: BINARY + step };
      const stored = await connection.attempt("Put", put);
      if (stored === null) this.#uncertain.add(put.key);
      else this.#acknowledge(stored["header"].revision, [put]);

      await this.#advance(connection, counter, step);
      this.#stepCount++;
      if (pauseMs > 0) await delay(pauseMs);
    }
  }

  async #advance(connection: Connection, counter: string, step: number): Promise<void> {
    const puts = [
      { key: counter, value: `${step}` },
      { key: `/${counter}/${step}/child`, value: BINARY, lease: this.#lease },
    ];
    const deletes = step % 2 === 1 ? [{ key: `/${counter}/${step - 1}/child` }] : [];
    const txn = {
      compare: [{ key: counter, version: step }],
      success: [
        ...puts.map((put) => ({ request_put: put })),
        ...deletes.map((range) => ({ request_delete_range: range })),
      ],
      failure: [{ request_range: { key: counter } }],
    };
    let attempts = 0;
    const send = () => (attempts++, this.#state === "disposed" ? undefined : connection.attempt("Txn", txn));
    const response = await until("a v3 transaction", send, OUTAGE);
    if (response === undefined) return;

    let revision = response["header"].revision;
    if (response["succeeded"] !== true) {
      // Only an earlier attempt of this step may have changed the counter.
      const [found] = response["responses"][0].response_range.kvs ?? [];
      expect(attempts, `attempts at step ${step} of ${counter}`).toBeGreaterThan(1);
      expect(found).toMatchObject({ value: `${step}`, version: step + 1 });
      revision = found.mod_revision;
    }
    this.#acknowledge(revision, puts);
    for (const { key } of deletes) this.#expected.delete(key);
  }

  #acknowledge(revision: number, puts: readonly Message[]): void {
    this.revisions.push(revision);
    for (const put of puts) {
      const { create_revision = revision, version = 0 } = this.#expected.get(put["key"]) ?? {};
      this.#expected.set(put["key"], {
        ...put,
        create_revision,
        mod_revision: revision,
        version: version + 1,
      });
    }
  }
}

/** A gRPC connection that moves to the next member after a failure. */
class Connection implements Disposable {
  readonly #clients: readonly Client[];
  readonly #timeoutMs: number;
  #at: number;

  constructor(urls: readonly string[], first: number, timeoutMs = WRITE_TIMEOUT_MS) {
    this.#clients = urls.map((url) => new Client(url));
    this.#at = first;
    this.#timeoutMs = timeoutMs;
  }

  /** Returns the response, or null after an error or a timeout. */
  async attempt(method: Method, request: Message): Promise<Message | null> {
    const client = this.#clients[this.#at % this.#clients.length]!;
    let response: Message | null = null;
    try {
      const call = client.open(method, "gRPC");
      call.send(request, true);
      response = await call.poll(this.#timeoutMs);
    } catch (error) {
      // The member has closed the connection since the last call.
      if (!String((error as NodeJS.ErrnoException).code).startsWith("ERR_HTTP2_")) throw error;
    }
    if (response !== null && !("status" in response)) return response;
    client.disconnect();
    this.#at++;
    return null;
  }

  repeat(method: Method, request: Message): Promise<Message> {
    return until(`a response to ${method}`, () => this.attempt(method, request), OUTAGE);
  }

  [Symbol.dispose](): void {
    for (const client of this.#clients) client.disconnect();
  }
}
