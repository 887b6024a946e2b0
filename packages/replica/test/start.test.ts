// Tests the options, the data directory and mTLS.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import { parseNodeId } from "@kv/raft";
import { storageTests } from "@kv/raft/testing";
import { openStorage } from "@kv/wal";
import { describe, expect, test } from "vitest";
import type { ReplicaTls } from "../src/index.ts";
import { Ledger, linesOf, PATIENT, Site } from "./cluster.test.support.ts";

function fail(): never {
  throw new Error("bug");
}

test.for<[object, string]>([
  [{ id: undefined }, "option id"],
  [{ cluster: "" }, "option cluster"],
  [{ id: "b" }, "has no URL for this member, b"],
  [{ members: { a: "127.0.0.1:1" } }, 'option members.a: "127.0.0.1:1" is not a URL'],
  [{ members: { a: "http://127.0.0.1:0" } }, "option members.a"],
  [{ members: { a: "https://127.0.0.1:1" } }, "needs the tls option"],
  [{ members: { a: "http://127.0.0.1:1", b: "http://127.0.0.1:1/" } }, "two members have the same URL"],
  [{ machine: { apply() {}, restore() {} } }, "option machine.snapshot: must be a function"],
  [{ heartbeatMs: "100" }, "option heartbeatMs"],
  [{ joins: true }, "joins"],
])("rejects %j without creating the directory", async ([options, message]) => {
  const site = new Site();

  const start = site.start("a", await site.addresses(["a"]), options);

  await expect(start).rejects.toMatchObject({ code: "E_CONFIG", message: expect.stringContaining(message) });
  expect(existsSync(join(site.root, "a"))).toBe(false);
});

test("rejects a directory that is in use, belongs to another member or program, or has a newer format", async () => {
  const site = new Site();
  const { b, ...members } = await site.addresses(["a", "b"]);
  const [dir, file] = [join(site.root, "a"), join(site.root, "a/replica.json")];
  await site.startAll(members);
  const stored = readFileSync(file, "utf8");

  await expect(site.start("a", members)).rejects.toMatchObject({ code: "E_LOCKED" });
  await expect(site.start("b", { b: members.a })).rejects.toMatchObject({ code: "EADDRINUSE" });
  await site.stopAll();
  await expect(site.start("b", { b }, { dir })).rejects.toThrow(
    "belongs to member a of cluster test, not to b",
  );
  writeFileSync(file, stored.replace('"format": 1', '"format": 2'));
  await expect(site.start("a", members)).rejects.toThrow("has format 2, which needs a newer @kv/replica");
  writeFileSync(file, stored.slice(0, 40));
  await expect(site.start("a", members)).rejects.toThrow("replica.json is corrupt");
  mkdirSync(join(site.root, "b/member"));
  await expect(site.start("b", { b })).rejects.toThrow("it belongs to another program");

  writeFileSync(file, stored);
  expect(await linesOf(await site.start("a", members))).toEqual(["a"]);
});

test("releases the port and the directory if restore throws, and logs a failed snapshot", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  await site.startAll(members, { snapshotEntries: 1 });
  await site.stopAll();

  const broken = site.start("a", members, { machine: Object.assign(new Ledger(), { restore: fail }) });
  await expect(broken).rejects.toMatchObject({ code: "E_FATAL", cause: { message: "bug" } });

  const machine = Object.assign(new Ledger(), { snapshot: fail });
  const { replica } = await site.start("a", members, { machine, snapshotEntries: 1 });
  expect(await replica.propose("b", PATIENT)).toBe(2);
  expect(site.codes).toContain("machine-snapshot-failed");
});

test("reports why joining timed out", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b"]);

  const start = site.start("b", members, { join: true, joinTimeoutMs: 200 });

  await expect(start).rejects.toMatchObject({
    code: "E_UNAVAILABLE",
    message: expect.stringContaining(members.a),
  });
});

test("with mTLS, admits only members that have a certificate from the CA", async () => {
  const site = new Site();
  const selfSigned = (name: string): ReplicaTls => {
    const [cert, key] = [join(site.root, `${name}.crt`), join(site.root, `${name}.key`)];
    const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name}`.split(
      " ",
    );
    const files = ["-addext", "subjectAltName=IP:127.0.0.1", "-out", cert, "-keyout", key];
    execFileSync("openssl", [...request, ...files], { stdio: "pipe" });
    return { ca: readFileSync(cert), cert: readFileSync(cert), key: readFileSync(key) };
  };
  const tls = selfSigned("member");
  const members = await site.addresses(["a", "b"], "https");
  await site.startAll({ a: members.a }, { tls });

  const outsider = { tls: { ...selfSigned("outsider"), ca: tls.ca }, join: true, joinTimeoutMs: 500 };
  await expect(site.start("b", members, outsider)).rejects.toMatchObject({ code: "E_UNAVAILABLE" });

  const { replica } = await site.start("b", members, { tls, join: true });
  expect(await replica.propose("b", PATIENT)).toBe(2);
});

describe("the WAL on a real disk", () => {
  const owner = { nodeId: parseNodeId("a"), clusterId: parseNodeId("c"), segmentSizeBytes: 65_536 };
  const tests = storageTests(() => {
    const { root } = new Site();
    return { open: () => openStorage(root, owner) };
  });

  test.for(tests)("$name", ({ run }) => expect(run()).resolves.toBeUndefined());
});

test("rejects the requests of a web page", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  await site.startAll(members);
  const statuses = [];

  for (const headers of [{}, { host: "evil.example" }, { origin: "http://evil.example" }]) {
    const [response] = await once(get(`${members.a}/replica/status`, { headers, agent: false }), "response");
    statuses.push(response.resume().statusCode);
  }

  expect(statuses).toEqual([200, 421, 403]);
});
