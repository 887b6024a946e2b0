import { nearest } from "@kv/shared/suggest";
import { expect, test } from "vitest";
import { FLAGS } from "./flags.ts";

test.each([
  ["data-dri", "data-dir"],
  ["datadir", "data-dir"],
  ["initial-clutser", "initial-cluster"],
  ["listen_client_urls", "listen-client-urls"],
  ["Name", "name"],
  ["nope", null],
  ["auto-compaction-retention", null],
  ["", null],
])("for %j suggests %s", (typed, suggestion) => {
  expect(nearest(typed, Object.keys(FLAGS))).toBe(suggestion);
});
