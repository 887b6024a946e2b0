// An in-memory member with a manual clock, and a JSON client for its handler.

import type { HttpHandler } from "@kv/rafthttp/http";
import { AuthStore } from "../../../src/auth/management/auth-store.ts";
import { Authorizer } from "../../../src/auth/authorizer.ts";
import { useCheapBcrypt } from "../cheap-bcrypt.ts";
import { Passwords } from "../../../src/auth/login/passwords.ts";
import { createMemoryServer, type EtcdServer } from "../../../src/server.ts";
import { ManualClock, rememberingLogger } from "../server.ts";
import { StreamMetrics } from "../../../src/streams/metrics.ts";
import { localReads } from "../../../src/streams/read-body.ts";
import { checkedHandler, expectNoLeaks } from "./leak-check.ts";
import { consulRoutes } from "../../../src/http/consul/routes.ts";
import { routeTable } from "../../../src/http/kv/routes.ts";
import { bodyOf, fakeRequest } from "./fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import type { Route, RouteDeps } from "../../../src/http/routing/route.ts";

/** A status code and a parsed body. */
export type Reply = readonly [status: number, body: Record<string, unknown>];

export class TestApi implements AsyncDisposable {
  readonly clock: ManualClock = new ManualClock();
  readonly lines: string[] = [];
  readonly server: EtcdServer;
  readonly handler: HttpHandler;

  private constructor(featureLevel: 0 | 1 | 2 | 3 | 4) {
    const logger = rememberingLogger(this.lines);
    const config = { name: "memory", advertiseClientUrls: ["http://127.0.0.1:2379"], featureLevel };
    this.server = createMemoryServer(config, { logger, clock: this.clock });
    this.handler = checkedHandler(this.server, {
      logger,
      now: () => this.clock.unixNanos(),
      consulApi: true,
      console: { isReadOnly: false, load: async () => ({ build: "test", files: new Map() }) },
    });
  }

  static async start(featureLevel: 0 | 1 | 2 | 3 | 4 = 4): Promise<TestApi> {
    const api = new TestApi(featureLevel);
    while (!api.server.readiness.isReady || api.server.clusterVersion === null) await api.advance(100);
    return api;
  }

  /** Advances the clock in steps of a heartbeat, and lets the member apply what its timers propose. */
  async advance(durationMs: number): Promise<void> {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 100) {
      this.clock.advance(Math.min(leftMs, 100));
      for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** Sends a request such as `POST /kv/txn`. A string body is sent as is. Each user's password is `secret`. */
  async send(line: string, body?: object | string, user?: string): Promise<Reply> {
    const [method = "", url = ""] = line.split(" ");
    const text = typeof body === "object" ? JSON.stringify(body) : (body ?? "");
    const headers = {
      "content-length": String(Buffer.byteLength(text)),
      ...(user === undefined ? {} : { authorization: `Basic ${btoa(`${user}:secret`)}` }),
    };
    const response = await this.handler(fakeRequest(method, url, { headers, body: text }));
    return [response.status, JSON.parse((await bodyOf(response)) || "{}")];
  }

  txn(body: object | string, user?: string): Promise<Reply> {
    return this.send("POST /kv/txn", body, user);
  }

  /** Grants a lease and returns its ID. */
  async grant(ttl: number, user?: string): Promise<string> {
    const [status, body] = await this.send("POST /kv/leases", { ttl }, user);
    if (status !== 201) throw new Error(`the grant failed: ${JSON.stringify(body)}`);
    return String(body["id"]);
  }

  /** Enables auth. The user alice may write `/alice/*`, and both she and guests may read `/public/*`. */
  async enableAuth(): Promise<void> {
    using _ = useCheapBcrypt();
    const roles = {
      alice: { read: ["/alice/*", "/public/*"], write: ["/alice/*", "/exact"] },
      guest: { read: ["/public/*"], write: [] },
    };
    for (const [role, kv] of Object.entries(roles))
      await this.send(`PUT /v2/auth/roles/${role}`, { role, permissions: { kv } });
    for (const user of ["root", "alice"])
      await this.send(`PUT /v2/auth/users/${user}`, { user, password: "secret", roles: [user] });
    await this.send("PUT /v2/auth/enable");
  }

  /** Checks for leaks first, because closing the member would end its waiters. */
  async [Symbol.asyncDispose](): Promise<void> {
    await using _ = this.server;
    await expectNoLeaks();
  }
}

/** Returns a `set` write. */
export function set(key: string, fields: object = {}): object {
  return { op: "set", key, value: "v", ...fields };
}

/** Returns dependencies for a route table. They reject every password. */
export function routeDepsOf(server: EtcdServer): RouteDeps {
  const passwords = new Passwords({ hash: async (text) => text, verify: async () => false });
  const authorizer = new Authorizer(new AuthStore(server, passwords), passwords);
  return {
    server,
    authorizer,
    logger: silentLogger,
    now: () => 0n,
    streamMetrics: new StreamMetrics(),
    consul: { reserve: () => null },
  };
}

/** Returns the routes of /kv/ and of Consul's API. */
export function routesOf(server: EtcdServer): readonly Route[] {
  const deps = routeDepsOf(server);
  return routeTable(deps, localReads(server.localState, deps.streamMetrics), consulRoutes);
}
