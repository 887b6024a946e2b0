import { hostname } from "node:os";
import { expect, test } from "vitest";
import { usableFromHere } from "./advertised.ts";

const ELSEWHERE = ["http://192.0.2.1:2379"];
const HERE = [`http://${hostname().toLowerCase()}:1`];
const TUNNEL = ["http://127.0.0.1:12379"];
const PROXY = ["https://etcd.test"];
const OWN = ["http://localhost:1", "http://127.0.0.1", "http://0.0.0.0:1", "http://[::1]:1", "http://[::]:1"];

test.each([
  ["members that are reached elsewhere mean themselves by localhost", OWN, ELSEWHERE, ELSEWHERE],
  ["one of them may say where it is", [...OWN, "http://b:2379"], ELSEWHERE, ["http://b:2379"]],
  ["those on this machine are where they say", OWN, HERE, OWN],
  ["and so are those that localhost led to", OWN, ["http://localhost:4001", "http://localhost:1"], OWN],
  ["those behind a tunnel do not say where its other end is", OWN, TUNNEL, TUNNEL],
  ["nor does one of them that can be reached from there", [...OWN, "http://b:2379"], TUNNEL, TUNNEL],
  ["names and addresses of others are used", ["http://b:2379"], ELSEWHERE, ["http://b:2379"]],
  ["those behind a proxy that speaks TLS for them are asked through it", ["http://b:2379"], PROXY, PROXY],
  ["who asked for https is not led to http", ["http://b:4001", "https://b:2379"], PROXY, ["https://b:2379"]],
])("%s", (_what, advertised, asked, usable) => {
  expect(usableFromHere(advertised, asked)).toEqual(usable);
});
