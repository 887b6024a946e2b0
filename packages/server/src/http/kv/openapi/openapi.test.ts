import { afterEach, beforeEach, expect, test } from "vitest";
import { z } from "zod";
import type { HttpHandler } from "@kv/rafthttp/http";
import type { EtcdServer } from "../../../server.ts";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { routesOf } from "../../../../test/support/http/api.ts";
import { bodyOf, fakeRequest } from "../../../../test/support/http/fake-request.ts";
import { silentLogger as logger } from "../../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../../test/support/http/started-server.ts";
import { operations } from "./document.ts";
import { namedSchemas } from "../../routing/schemas.ts";

const schemas = namedSchemas();
const now = (): bigint => BigInt(Date.now()) * 1_000_000n;
let server: EtcdServer;
let handler: HttpHandler;

beforeEach(async () => {
  server = await startedServer(3);
  handler = checkedHandler(server, { logger, now });
});
afterEach(() => server.close());

test("every JSON response matches its schema and has no undescribed field", async () => {
  const described = operations(routesOf(server), schemas);
  const untested = new Set(Object.keys(described));
  const call = async (line: string, value = "", body?: object | string): Promise<Record<string, unknown>> => {
    const [method = "", path = ""] = line.split(" ");
    const text = typeof body === "object" ? JSON.stringify(body) : body;
    const response = await handler(
      fakeRequest(method, path.replace(/\{\w+\}|$/, value), text ? { body: text } : {}),
    );
    const { responses } = described[line]!;
    const schema = response.status >= 400 ? (responses.default ?? schemas.Error) : responses[response.status];
    const json = JSON.parse(await bodyOf(response));
    expect(schema instanceof z.ZodType && schema.parse(json), line).toEqual(json);
    if (response.status < 400) untested.delete(line);
    return json;
  };

  const id = String((await call("POST /kv/leases", "", { ttl: 60 }))["id"]);
  const writes = [
    { op: "set", key: "/a", value: "1", lease: id },
    { op: "set", keyBase64: "/w==", valueBase64: "/w==", lease: id },
    { op: "append", key: "/d", value: "1", ttl: 60 },
    { op: "delete", key: "/missing" },
  ];
  await call("POST /kv/txn", "", { writes });
  const reads = [{ key: "/a" }, { keyBase64: "/w==" }, { key: "/d" }, { key: "/missing" }];
  await call("POST /kv/txn", "", { reads });
  expect(await call("POST /kv/txn", "", { reads, checks: [{ key: "/a", exists: false }] })).toHaveProperty(
    "failed",
  );
  await handler(fakeRequest("PUT", "/v2/auth/users/app", { body: '{"user":"app","password":"secret"}' }));
  await call("PUT /kv/quotas/bytes/{key}", "d", { limit: 1 });
  await call("PUT /kv/quotas/leases/{user}", "app", { limit: 1 });
  for (const line of ["GET /kv/leases", "GET /kv/top", "GET /kv/usage/{key}", "GET /kv/quotas"])
    await call(line);
  await call("DELETE /kv/quotas/bytes/{key}", "d");
  await call("DELETE /kv/quotas/leases/{user}", "app");
  await call("DELETE /kv/leases", "?user=app");
  for (const line of ["GET /kv/leases/{id}", "POST /kv/leases/{id}/renew", "DELETE /kv/leases/{id}"])
    await call(line, id);
  for (const form of ["value=1&ttl=60", "value=2", "prevValue=x"])
    await call("PUT /v2/keys/{key}", "d/b", form);
  await call("POST /v2/keys/{key}", "d", "noValueOnSuccess=true");
  await call("PUT /v2/keys/{key}", "d/c", "value=host:80");
  expect(await call("GET /kv/targets/{key}", "d")).toHaveLength(1);
  await call("GET /v2/keys/{key}", "?recursive=true");
  await call("DELETE /v2/keys/{key}", "d/b");
  await call("PUT /kv/level", "", { level: 3 });
  await call("POST /kv/leader", "", { id: server.id });
  for (const line of [
    "GET /kv/",
    "GET /kv/features",
    "GET /kv/openapi.json",
    "POST /kv/backup/record",
    "POST /kv/auth/rotate-key",
    "POST /kv/verify",
    "GET /kv/members",
  ])
    await call(line);
  await call("POST /kv/members", "", { peerURLs: ["http://127.0.0.1:1"] });
  await call("POST /kv/members/promote", "", { id: server.id });

  expect([...untested]).toEqual([
    "GET /kv/watch",
    "GET /kv/list/{key}",
    "GET /kv/backup",
    "POST /kv/members/promote", // succeeds only with a second running member
    ...["GET", "HEAD", "PUT", "DELETE"].map((method) => `${method} /kv/raw/{key}`),
    "GET /kv/history/{key}",
    "GET /kv/files", // needs a data directory; see kv/files.test.ts
    "GET /kv/files/{file}",
    "HEAD /v2/keys/{key}",
  ]);
});
