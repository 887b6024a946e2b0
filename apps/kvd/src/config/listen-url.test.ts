import { expect, test } from "vitest";
import { addressOf, isWildcardAddress, isLocalAddress } from "./listen-url.ts";

test.each([
  ["http://127.0.0.1:2379", { host: "127.0.0.1", port: 2379 }],
  ["HTTP://localhost:0", { host: "localhost", port: 0 }],
  ["http://:2379", { host: "", port: 2379 }],
  ["http://[::1]:2380", { host: "::1", port: 2380 }],
  ["https://user:secret@host.example:443?x=1", { host: "host.example", port: 443 }],
])("parses %s", (url, address) => {
  expect(addressOf(url)).toStrictEqual(address);
});

test.each([
  ["http://0.0.0.0:2379", true, true],
  ["https://[::]:2379", true, true],
  ["http://:2379", true, true],
  ["http://localhost:2379", true, false],
  ["http://127.0.0.1:2379", true, false],
  ["http://[::1]:2379", true, false],
  ["http://10.0.0.1:2379", false, false],
  ["http://localhost.example.com:2379", false, false],
])("%s is local: %s, is a wildcard: %s", (url, isLocal, isWildcard) => {
  expect([isLocalAddress(url), isWildcardAddress(url)]).toStrictEqual([isLocal, isWildcard]);
});
