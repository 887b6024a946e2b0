import { expect, test } from "vitest";
import type { MemberState } from "@kv/server";
import { peerUrlChecks } from "./peer-url-checks.ts";

const DEFAULT = ["http://localhost:2380", "http://localhost:7001"];
const HTTP = ["http://0.0.0.0:2380"];
const HTTPS = ["https://0.0.0.0:2380"];

function codes(registered: string[], listening: string[], configured = DEFAULT, isReady = true): string[] {
  const self = { id: "1", peerUrls: registered };
  const state = {
    server: { members: () => [self, { id: "2" }], readiness: { isReady } },
    config: { initialAdvertisePeerUrls: configured },
    self,
    leaderless: null,
  } as unknown as MemberState;
  return peerUrlChecks(listening, (url) => !url.includes("://old"))
    .filter((check) => check.test(state) !== null)
    .map(({ code }) => code);
}

test("reports an https listener that peers dial with http", () => {
  expect(codes(["http://a:2380"], HTTPS)).toStrictEqual(["peer-url-needs-https"]);
  expect(codes(["https://a:2380"], HTTPS)).toStrictEqual([]);
  // One reachable URL is enough, and another port may belong to a proxy.
  expect(codes(["http://a:2380", "https://a:2380"], HTTPS)).toStrictEqual([]);
  expect(codes(["http://a:80"], HTTPS)).toStrictEqual([]);
});

test("reports nothing during WAL replay", () => {
  expect(codes(["http://a:2380"], HTTPS, DEFAULT, false)).toStrictEqual([]);
});

test("reports a certificate without a SAN for any registered URL", () => {
  expect(codes(["https://old:2380"], HTTPS)).toStrictEqual(["peer-cert-san-mismatch"]);
  expect(codes(["https://old:2380", "https://a:2380"], HTTPS)).toStrictEqual([]);
  expect(codes(["http://old:2380"], HTTP)).toStrictEqual([]);
  // A local proxy presents its own certificate.
  expect(codes(["https://old:2380"], ["http://127.0.0.1:2381"])).toStrictEqual([]);
});

test("reports a member that moved without a member update", () => {
  const [previous, moved, local] = [
    ["http://192.0.2.1:2380"],
    ["http://192.0.2.7:2380"],
    ["http://127.0.0.2:2380"],
  ];

  expect(codes(["http://a:2380"], ["http://0.0.0.0:2390"], ["http://a:2390"])).toStrictEqual([
    "peer-url-mismatch",
  ]);
  expect(codes(previous, HTTP, local)).toStrictEqual(["peer-url-mismatch"]);
  expect(codes(moved, local, local)).toStrictEqual(["peer-url-mismatch"]);
  // Published ports, changed DNS records and stale flags.
  expect(codes(["http://a:12380"], HTTP, ["http://a:12380"])).toStrictEqual([]);
  expect(codes(["http://a:2380"], HTTP, moved)).toStrictEqual([]);
  expect(codes(moved, moved, previous)).toStrictEqual([]);
  // In a container neither URL is local.
  expect(codes(moved, HTTP, previous)).toStrictEqual([]);
  expect(codes(["http://b:12380"], HTTP, ["http://a:12380"])).toStrictEqual([]);
});

test("reports a member that joined with the default listener", () => {
  for (const url of ["http://192.0.2.4:2380", "http://a:2380", "https://a:2380"]) {
    expect(codes([url], DEFAULT)).toStrictEqual(["peer-listener-loopback-only"]);
  }
  // Members on one machine, a wildcard listener, and a proxy.
  expect(codes(["http://127.0.0.1:2380"], DEFAULT)).toStrictEqual([]);
  expect(codes(["http://a:2380"], HTTP)).toStrictEqual([]);
  expect(codes(["http://a:2380"], ["http://127.0.0.1:2381"])).toStrictEqual([]);
});
