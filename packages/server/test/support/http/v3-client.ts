// A JSON client of the v3 API for an in-memory member at feature level 3, with an audit log.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { onTestFinished } from "vitest";
import { useCheapBcrypt } from "../cheap-bcrypt.ts";
import { newRequest } from "../../../src/entries/v2/request.ts";
import { localReads } from "../../../src/streams/read-body.ts";
import { withAuditLog } from "../../../src/http/call/audit-log.ts";
import { routeDepsOf, TestApi } from "./api.ts";
import { bodyOf, fakeRequest } from "./fake-request.ts";
import { startedServer } from "./started-server.ts";
import type { StreamMethod, UnaryMethod } from "../../../src/http/v3/method.ts";
import { methodTable } from "../../../src/http/v3/methods.ts";
import { RequestBudget } from "../../../src/http/v3/request-budget.ts";

/** A parsed response, with its HTTP status. */
// oxlint-disable-next-line typescript/no-explicit-any -- tests read arbitrary fields
type Reply = Record<string, any>;

const BYTES_FIELDS = new Set(["key", "range_end", "value"]);

export class V3Client {
  readonly api: TestApi;
  readonly records: Reply[] = [];
  readonly handler: HttpHandler;

  private constructor(api: TestApi, prefixes: string[]) {
    this.api = api;
    this.handler = withAuditLog(api.handler, {
      write: (line) => this.records.push(JSON.parse(line)),
      prefixes,
    });
  }

  /** Starts a member for the current test. `prefixes` limits its audit log. */
  static async start(prefixes: string[] = []): Promise<V3Client> {
    const api = await TestApi.start();
    onTestFinished(() => api[Symbol.asyncDispose]());
    return new V3Client(api, prefixes);
  }

  /** Like `start`, with the users of `TestApi.enableAuth` and their tokens. */
  static async withUsers(prefixes: string[] = []): Promise<{ v3: V3Client; root: string; alice: string }> {
    const v3 = await V3Client.start(prefixes);
    await v3.api.enableAuth();
    return { v3, root: await v3.login("root"), alice: await v3.login("alice") };
  }

  /** Sends a request whose keys and values are plain text. */
  async post(path: string, body: object, token?: string, headers: object = {}): Promise<Reply> {
    const text = JSON.stringify(body, (name, value) => (BYTES_FIELDS.has(name) ? btoa(value) : value));
    const all = { ...headers, ...(token && { authorization: token }) };
    this.api.clock.advance(10); // a renewal then needs no timer
    const response: HttpResponse = await this.handler(this.requestOf(path, text, all));
    const [first = "{}", ...more] = (await bodyOf(response)).trim().split("\n");
    return { status: response.status, ...JSON.parse(first), more: more.map((line) => JSON.parse(line)) };
  }

  requestOf(path: string, body: string, headers: Record<string, string> = {}): HttpRequest {
    return fakeRequest("POST", `/v3${path}`, {
      body,
      headers: { "content-length": String(body.length), ...headers },
    });
  }

  async login(name: string, password = "secret"): Promise<string> {
    return (await this.post("/auth/authenticate", { name, password }))["token"];
  }

  /** Changes a user or role as root. */
  async admin(line: string, body?: object): Promise<void> {
    using _ = useCheapBcrypt();
    const [status, reply] = await this.api.send(line, body, "root");
    if (status >= 300) throw new Error(`${line} failed: ${JSON.stringify(reply)}`);
  }

  /** Replaces the patterns of a role, and keeps its users. */
  async setRole(role: string, read: readonly string[], write: readonly string[] = read): Promise<void> {
    const val = JSON.stringify({ role, permissions: { kv: { read, write } } });
    await this.api.server.do({ ...newRequest("PUT", `/2/roles/${role}`), val });
  }
}

/** Returns the declarations of the methods that a member serves, by name. */
export async function declaredMethods(): Promise<[string, UnaryMethod | StreamMethod][]> {
  await using server = await startedServer(3);
  const { v3, leases, localState } = server;
  const deps = routeDepsOf(server);
  const readers = { reserve: () => null, mayReserve: () => false };
  const table = methodTable({
    ...deps,
    ...localReads(localState, deps.streamMetrics),
    server,
    v3,
    leases,
    readers,
    requests: new RequestBudget(v3),
  });
  return table.flatMap((method) => ("hint" in method ? [] : [[method.name, method]]));
}

/** Returns a put for a transaction. */
export function put(key: string, fields: object = {}): object {
  return { request_put: { key, value: "v", ...fields } };
}
