import { expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { FlagSet } from "./flag-set.ts";

test.each([
  ["--gateway=http://127.0.0.1:1", "warnings", ["--max-wals", "--proxy-read-timeout"]],
  ["--proxy=on", "proxyWarnings", ["--max-wals", "--consul-api"]],
  ["--name=member", "warnings", []],
] as const)("with %s, %s name the flags that have no effect", (mode, list, expected) => {
  const flags = new FlagSet();
  flags.parse([mode, "--max-wals=3", "--consul-api", "--proxy-read-timeout=5"]);
  expect(configFrom(flags)[list]).toMatchObject(expected.map((flag) => ({ code: "flag-ignored", flag })));
});
