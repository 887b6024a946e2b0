import { Resolver } from "node:dns/promises";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { NameServer } from "../../test/support/name-server.ts";
import type { Zone } from "../../test/support/name-server.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { clusterFromSrv } from "./srv.ts";

let server: NameServer;
let resolver: Resolver;
let log: string[];

beforeEach(async () => {
  log = [];
  server = await NameServer.start();
  resolver = new Resolver({ timeout: 1_000, tries: 1 });
  resolver.setServers([server.address]);
});

afterEach(() => {
  server[Symbol.dispose]();
});

function find(name: string, ...advertisePeerUrls: string[]): Promise<string> {
  return clusterFromSrv(
    { domain: "example.test", name, advertisePeerUrls, isNew: true },
    resolver,
    recordingLogger(log),
  );
}

const TWO_MEMBERS: Zone = {
  "_etcd-server._tcp.example.test": { srv: ["22811 s2.example.test", "22801 s1.example.test"] },
  "s1.example.test": { a: ["127.0.0.1"] },
  "s2.example.test": { a: ["127.0.0.2"] },
};

/** Splits a cluster string into a set, so that assertions do not depend on the order of DNS records. */
function asSet(cluster: string): ReadonlySet<string> {
  return new Set(cluster.split(","));
}

test("names the local member, numbers the others, and keeps the SRV targets as hosts", async () => {
  server.zone = TWO_MEMBERS;

  expect(asSet(await find("s1", "http://s1.example.test:22801"))).toStrictEqual(
    new Set(["s1=http://s1.example.test:22801", "0=http://s2.example.test:22811"]),
  );
  expect(log).toContain("N got bootstrap from DNS for _etcd-server at http://s1.example.test:22801");
});

test("matches an advertised IP address to the target that resolves to it, on the same port only", async () => {
  server.zone = TWO_MEMBERS;

  expect(await find("s2", "http://127.0.0.2:22811")).toContain("s2=http://s2.example.test:22811");
  expect(await find("s2", "http://127.0.0.2:1")).not.toContain("s2=");
});

test("matches any address of a multi-address host, in any order", async () => {
  const own = { a: ["127.0.0.1", "127.0.1.1"] };
  server.zone = { ...TWO_MEMBERS, "s1.example.test": own, "other.example.test": { a: own.a.toReversed() } };

  expect(await find("s1", "http://127.0.1.1:22801")).toContain("s1=http://s1.example.test:22801");
  expect(await find("s1", "http://other.example.test:22801")).toContain("s1=http://s1.example.test:22801");
});

test("distinguishes members that share an address by host name", async () => {
  server.zone = {
    "_etcd-server._tcp.example.test": { srv: ["2380 s1.example.test", "2380 s2.example.test"] },
    "s1.example.test": { a: ["127.0.0.9", "127.0.0.1"] },
    "s2.example.test": { a: ["127.0.0.9", "127.0.0.2"] },
  };

  expect(asSet(await find("s2", "http://S2.example.test:2380"))).toStrictEqual(
    new Set(["0=http://s1.example.test:2380", "s2=http://s2.example.test:2380"]),
  );
});

test.each(["0", "1"])("does not give another member the local name %s", async (name) => {
  server.zone = {
    ...TWO_MEMBERS,
    "_etcd-server._tcp.example.test": {
      srv: ["1 s1.example.test", "1 s2.example.test", "2 s2.example.test"],
    },
  };

  const cluster = await find(name, "http://s1.example.test:1");

  expect(cluster.split(",").filter((one) => one.startsWith(`${name}=`))).toStrictEqual([
    `${name}=http://s1.example.test:1`,
  ]);
});

test("lists _etcd-server-ssl records first, with https URLs", async () => {
  server.zone = { ...TWO_MEMBERS, "_etcd-server-ssl._tcp.example.test": { srv: ["443 s1.example.test"] } };

  expect((await find("s2", "http://s2.example.test:22811")).split(",")[0]).toBe(
    "0=https://s1.example.test:443",
  );
});

test("includes an unresolved host when bootstrapping, but not when joining", async () => {
  server.zone = { ...TWO_MEMBERS, "s2.example.test": {} };
  const own = "http://s1.example.test:22801";

  expect(asSet(await find("s1", own))).toStrictEqual(
    new Set(["s1=http://s1.example.test:22801", "0=http://s2.example.test:22811"]),
  );
  expect(log).toContain(
    "W couldn't resolve host s2.example.test:22811 during SRV discovery [code=srv-host-unresolved]",
  );

  const joining = { domain: "example.test", name: "s1", advertisePeerUrls: [own], isNew: false };
  expect(await clusterFromSrv(joining, resolver, recordingLogger(log))).toBe(
    "s1=http://s1.example.test:22801",
  );
});

describe("failures", () => {
  test("suggests --initial-cluster if Node.js cannot parse the response", async () => {
    server.zone = TWO_MEMBERS;
    resolver.resolveSrv = () =>
      Promise.reject(Object.assign(new Error("…"), { code: "EBADRESP", syscall: "querySrv" }));

    await expect(find("s1", "http://s1.example.test:22801")).rejects.toThrow("names; use --initial-cluster");
  });

  test("fails if neither service has records", async () => {
    server.zone = { "s1.example.test": { a: ["127.0.0.1"] } };

    await expect(find("s1", "http://s1.example.test:22801")).rejects.toMatchObject({
      code: "E_CLUSTER",
      message:
        "error setting up initial cluster: error querying DNS SRV records for _etcd-server lookup _etcd-server._tcp.example.test: no such host",
    });
    expect(log).toStrictEqual([
      "W error querying DNS SRV records for _etcd-server-ssl lookup _etcd-server-ssl._tcp.example.test: no such host [code=srv-query-failed]",
      "W error querying DNS SRV records for _etcd-server lookup _etcd-server._tcp.example.test: no such host [code=srv-query-failed]",
      "E SRV discovery failed: too many errors querying DNS SRV records [code=srv-query-failed]",
    ]);
  });

  test("fails if an advertised host cannot be resolved", async () => {
    server.zone = TWO_MEMBERS;

    await expect(find("x", "http://x.invalid:1")).rejects.toMatchObject({ code: "E_CLUSTER" });
    expect(log).toStrictEqual([
      "E couldn't resolve host x.invalid:1 during SRV discovery [code=srv-host-unresolved]",
    ]);
  });
});
