import { HttpBodyError, type HttpHandler } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { withAuditLog } from "./audit-log.ts";
import { routesOf, set, TestApi } from "../../../test/support/http/api.ts";
import { withBrowserChecks } from "../middleware/origin-checks.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";

const parse = (json: string) => z.record(z.string(), z.unknown()).parse(JSON.parse(json));
const as = (name: string, password = "secret") => ({ authorization: `Basic ${btoa(`${name}:${password}`)}` });

/** Returns a function that sends a request and resolves with its record, or with null if it has none. */
function auditing(handler: HttpHandler, prefixes: string[] = []) {
  const lines: string[] = [];
  const audited = withAuditLog(handler, { write: (line) => lines.push(line), prefixes });
  return async (line: string, content: object | string = "", given: Record<string, string> = {}) => {
    const [method = "", url = ""] = line.split(" ");
    const body = typeof content === "string" ? content : JSON.stringify(content);
    const headers = { ...given, "content-length": String(Buffer.byteLength(body)) };
    await bodyOf(await audited(fakeRequest(method, url, { headers, body })));
    const [text, ...more] = lines.splice(0);
    expect(more).toEqual([]);
    if (text === undefined) return null;
    expect(text).toMatch(/^[^\n]*\n$/);
    expect(text).not.toContain("secret");
    return parse(text);
  };
}

test("records writes with their keys and index, but no value, claimed name or read", async () => {
  await using api = await TestApi.start();
  const send = auditing(api.handler);

  expect(await send("PUT /v2/keys/d/a%22%0A%FF?value=secret", "", as("claimed"))).toEqual({
    time: expect.stringMatching(/^\d{4}-.*Z$/),
    user: null,
    address: "127.0.0.1",
    operation: 'PUT /v2/keys/d/a"\n\uFFFD',
    keys: ['/d/a"\n\uFFFD'],
    deletes: [],
    index: api.server.etcdIndex,
    outcome: "ok",
    status: 201,
  });
  const appended = [expect.stringMatching(/^\/d\/\d{20}$/)];
  expect(await send("POST /v2/keys/d", "value=secret")).toMatchObject({ keys: appended });
  expect(await send("DELETE /v2/keys/d/?dir=true")).toMatchObject({
    outcome: "failed",
    status: 403,
    index: null,
  });
  const writes = [{ op: "delete", key: "/d", recursive: true }, set("/e", { value: "secret" })];
  expect(await send("POST /kv/txn", { writes })).toMatchObject({
    keys: ["/d", "/e"],
    deletes: ["/d"],
    index: api.server.etcdIndex,
  });
  expect(await send("GET /v2/keys/e")).toBeNull();
  expect(await send("POST /kv/txn", { reads: [{ key: "/e" }] })).toBeNull();
  expect(await send("DELETE /kv/raw/e")).toMatchObject({ deletes: ["/e"], index: api.server.etcdIndex });
  expect(await send(`PUT /v2/keys/${"k".repeat(2_000)}`)).toMatchObject({ keys: [`/${"k".repeat(1_023)}…`] });
});

test("skips heartbeats, but not a refresh that shortens a key's life", async () => {
  await using api = await TestApi.start();
  const send = auditing(api.handler);
  const lease = await api.grant(60);
  await send("PUT /v2/keys/a", "value=v");

  expect(await send("PUT /v2/keys/a", "refresh=true&ttl=60")).toMatchObject({ keys: ["/a"] });
  expect(await send("PUT /v2/keys/a", "refresh=true&ttl=60")).toBeNull();
  expect(await send("PUT /v2/keys/a", "refresh=true&ttl=1")).toMatchObject({ keys: ["/a"] });
  expect(await send("PUT /v2/keys/a", "refresh=true&ttl=60&dir=true")).toMatchObject({ keys: ["/a"] });
  expect(await send("PUT /v2/keys/a", "refresh=true&ttl=90&dir=true&prevExist=true")).toBeNull();
  expect(await send("PUT /v2/keys/missing", "refresh=true&ttl=1")).toBeNull();
  expect(await send(`POST /kv/leases/${lease}/renew`)).toBeNull();
});

test("lists the keys that a revocation deleted, including one attached while it was in flight", async () => {
  await using api = await TestApi.start();
  const send = auditing(api.handler);
  expect(await send("POST /kv/leases", { ttl: 5 })).toMatchObject({ details: { ttl: 5 }, outcome: "ok" });
  const lease = await api.grant(60);
  await api.txn({ writes: [set("/a", { lease })] });
  const leases = api.server.leases;
  const revoke = leases.revoke.bind(leases);
  vi.spyOn(leases, "revoke").mockImplementation(async (...args) => {
    await api.txn({ writes: [set("/b", { lease })] });
    return revoke(...args);
  });

  expect(await send(`DELETE /kv/leases/${lease}`)).toMatchObject({
    deletes: ["/a", "/b"],
    index: api.server.etcdIndex,
  });
});

test("prefixes limit writes, but not those to ancestors, denials or administrative actions", async () => {
  await using api = await TestApi.start();
  const send = auditing(withBrowserChecks(api.handler, { origins: [], hosts: [] }), ["/app/config/"]);
  const recorded: string[] = [];
  for (const key of ["/app/config/x", "/app/configs", "/ap", "/app/config", "/app/", "/"])
    if (await send(`DELETE /v2/keys${key}?recursive=true`)) recorded.push(key);

  expect(recorded).toEqual(["/app/config/x", "/app/config", "/app/", "/"]);
  expect(await send("POST /kv/txn", { writes: [set("/x"), set("/app/config/x")] })).not.toBeNull();
  expect(await send("POST /kv/txn", { writes: [set("/x")] })).toBeNull();
  expect(await send("POST /kv/leases", { ttl: 5 })).toBeNull();
  expect(await send("PUT /v2/auth/roles/r", { role: "r" })).toMatchObject({ outcome: "ok" });
  const foreign = { origin: "https://other.example" };
  expect(await send("POST /v2/keys/x", "", foreign)).toMatchObject({ outcome: "denied" });
});

test("records the verified user, and every denial", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const send = auditing(api.handler);

  expect(await send("PUT /v2/keys/alice/a", "", as("alice"))).toMatchObject({ user: "alice", outcome: "ok" });
  expect(
    await send("PUT /v2/auth/users/alice", { user: "alice", password: "secret" }, as("root")),
  ).toMatchObject({
    user: "root",
    details: { setsPassword: true },
    index: api.server.etcdIndex,
  });
  for (const path of ["/v2/keys/x", "/kv/list/x", "/kv/raw/x", "/kv/watch?key=/x"]) {
    const denial = { user: "alice", keys: ["/x"], outcome: "denied" };
    expect(await send(`GET ${path}`, "", as("alice")), path).toMatchObject(denial);
  }
  expect(await send("GET /v2/auth/users", "", as("alice"))).toMatchObject({
    user: "alice",
    outcome: "denied",
  });
  expect(await send("PUT /v2/keys/x", "", as("alice", "wrong"))).toMatchObject({
    user: null,
    outcome: "denied",
  });
  const { id } = await api.server.leases.grant(60, "root");
  for (const line of [`DELETE /kv/leases/${id}`, `POST /kv/leases/${id}/renew`])
    expect(await send(line, "", as("alice")), line).toMatchObject({ outcome: "denied", status: 404 });
  expect(await send("GET /v2/keys/_")).toBeNull(); // the client's liveness probe
  for (const { method, path, access } of routesOf(api.server)) {
    const record = await send(`${method} ${path}`, "", as("nobody"));
    expect(record?.["outcome"], path).toBe(access === "public" ? undefined : "denied");
  }
});

test("the outcome is unknown after a timeout or an exception, and failed after an aborted upload", async () => {
  await using api = await TestApi.start();
  vi.spyOn(api.server, "do").mockRejectedValue(new EtcdError(ErrorCode.RaftInternal, "timed out", 0));
  expect(await auditing(api.handler)("DELETE /v2/keys/a")).toMatchObject({
    deletes: ["/a"],
    outcome: "unknown",
  });

  const outcomes: unknown[] = [];
  for (const error of [new Error("bug"), new HttpBodyError("aborted", "closed")]) {
    const handler = withAuditLog(() => Promise.reject(error), {
      write: (line) => outcomes.push(parse(line)["outcome"]),
    });
    await expect(handler(fakeRequest("PUT", "/"))).rejects.toBe(error);
  }
  expect(outcomes).toEqual(["unknown", "failed"]);
});

test("formats each record's time, also if the clock goes back", async () => {
  const send = auditing(() => ({ status: 200, headers: [], body: "" }));
  using now = vi.spyOn(Date, "now");

  for (const end of ["00.000", "00.007", "00.999", "01.040", "00.500"]) {
    const time = `2026-01-02T03:04:${end}Z`;
    now.mockReturnValue(Date.parse(time));
    expect(await send("PUT /v2/keys/a")).toMatchObject({ time });
  }
});
