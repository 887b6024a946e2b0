// A client handler for the routes that read the local store.

import { isStream } from "@kv/http/internal";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { onTestFinished } from "vitest";
import type { Outage } from "../../../src/api/local-state.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { checkedHandler } from "./leak-check.ts";
import { bodyOf, fakeRequest, type FakeRequestOptions } from "./fake-request.ts";
import { MemoryServer } from "./memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { KeyMetrics } from "../../../src/http/v2/keys/key-metrics.ts";

/** A line of a listing. */
export interface Line {
  readonly key?: string;
  readonly [field: string]: unknown;
}

/** A handler on a store that the test writes directly. */
export class Fixture {
  readonly clock: ManualClock = new ManualClock();
  readonly metrics: KeyMetrics = new KeyMetrics();
  readonly server: MemoryServer = new MemoryServer(() => 0n);
  readonly handler: HttpHandler;
  readonly shutdown: AbortController = new AbortController();
  barriers: number = 0;
  /** During an outage, read barriers fail. */
  outage: Outage | null = null;

  constructor(keys: readonly string[] = []) {
    const localState = { store: this.server.store, clock: this.clock, outage: () => this.outage };
    const readBarrier = async (): Promise<void> => {
      this.barriers++;
      if (this.outage !== null) throw new EtcdError(ErrorCode.RaftInternal, "timed out", 0);
    };
    const deps = {
      logger: silentLogger,
      metrics: this.metrics,
      consulApi: true,
      console: { isReadOnly: false, load: async () => ({ build: "1", files: new Map() }) },
      shutdown: this.shutdown.signal,
      now: () => this.clock.unixNanos(),
    };
    this.handler = checkedHandler(Object.assign(this.server, { localState, readBarrier }), deps);
    // Consul's API keeps idle watchers for a minute, unless the member is stopping.
    onTestFinished(() => {
      this.shutdown.abort();
      this.clock.advance(250);
    });
    for (const key of keys) this.set(`/1${key}`);
  }

  set(path: string, value = "v"): void {
    this.server.store.set(path, { dir: false, value, expiration: null, refresh: false });
  }

  allowGuests(read: readonly string[]): void {
    this.set("/2/roles/guest", JSON.stringify({ role: "guest", permissions: { kv: { read, write: [] } } }));
    this.set("/2/enabled", "true");
  }

  async get(url: string, options?: FakeRequestOptions): Promise<HttpResponse> {
    return this.handler(fakeRequest("GET", url, options));
  }

  async lines(url: string): Promise<Line[]> {
    const text = await bodyOf(await this.handler(fakeRequest("GET", url)));
    return text
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line));
  }

  async keys(url: string): Promise<unknown[]> {
    return (await this.lines(url)).slice(1, -1).map(({ key }) => key);
  }

  async open(url: string, signal?: AbortSignal): Promise<AsyncIterableIterator<string | Uint8Array>> {
    const { body } = await this.handler(fakeRequest("GET", url, signal === undefined ? {} : { signal }));
    if (!isStream(body)) throw new Error(`${url} is not a stream`);
    const iterator = body[Symbol.asyncIterator]();
    return Object.assign(iterator, { [Symbol.asyncIterator]: (): never => iterator as never });
  }
}
