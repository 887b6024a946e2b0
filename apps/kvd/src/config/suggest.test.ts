import { expect, test } from "vitest";
import { FLAGS } from "./flags.ts";
import { nearest } from "./nearest.ts";

test.each([
  ["data-dri", "data-dir"],
  ["datadir", "data-dir"],
  ["initial-clutser", "initial-cluster"],
  ["listen_client_urls", "listen-client-urls"],
  ["Name", "name"],
  ["nope", null],
  ["auto-compaction-retention", null],
  ["", null],
])("%s: %s", (typed, meant) => {
  expect(nearest(typed, Object.keys(FLAGS))).toBe(meant);
});
