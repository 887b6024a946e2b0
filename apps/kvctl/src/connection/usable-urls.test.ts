import { hostname } from "node:os";
import { expect, test } from "vitest";
import { usableFromHere } from "./usable-urls.ts";

const ELSEWHERE = ["http://192.0.2.1:2379"];
const HERE = [`http://${hostname().toLowerCase()}:1`];
const TUNNEL = ["http://127.0.0.1:12379"];
const PROXY = ["https://etcd.test"];
const OWN = ["http://localhost:1", "http://127.0.0.1", "http://0.0.0.0:1", "http://[::1]:1", "http://[::]:1"];

test.each([
  ["ignores loopback URLs of remote members", OWN, ELSEWHERE, ELSEWHERE],
  ["keeps the routable URL among loopback URLs", [...OWN, "http://b:2379"], ELSEWHERE, ["http://b:2379"]],
  ["keeps loopback URLs of members on this host", OWN, HERE, OWN],
  [
    "keeps loopback URLs if a configured port matches",
    OWN,
    ["http://localhost:4001", "http://localhost:1"],
    OWN,
  ],
  ["keeps using a tunnel", OWN, TUNNEL, TUNNEL],
  ["keeps using a tunnel even if one URL is routable", [...OWN, "http://b:2379"], TUNNEL, TUNNEL],
  ["uses routable URLs", ["http://b:2379"], ELSEWHERE, ["http://b:2379"]],
  ["keeps using a TLS-terminating proxy", ["http://b:2379"], PROXY, PROXY],
  ["does not downgrade from https to http", ["http://b:4001", "https://b:2379"], PROXY, ["https://b:2379"]],
])("%s", (_what, advertised, configured, usable) => {
  expect(usableFromHere(advertised, configured)).toEqual(usable);
});
