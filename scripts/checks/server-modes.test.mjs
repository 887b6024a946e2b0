// Checks that the HTTP layer relies on a server's mode and services, and rarely on its feature level.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const SOURCE = join(import.meta.dirname, "../../packages/server/src");
const LEVEL_TESTS_MAX = 10;

/** The ways to test a level. A member's mode and `hasV3Api` derive from the level, so they count too. */
const LEVEL_TEST = new RegExp(
  [
    /featureLevel(?: \?\? \d\))? (?:[<>]=?|[!=]==) /,
    / (?:[<>]=?|[!=]==) [\w.#]*featureLevel\b/,
    /\b(?:require|await)FeatureLevel\(/,
    /(?:mode [!=]==|case) "(?:etcd|kv)"/,
    /[.!(]hasV3Api\b|(?<![.!(])\bhasV3Api (?:\?|&&|\|\|)/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);

const read = (path) => readFileSync(join(SOURCE, path), "utf8").replaceAll(/^ *(\/\/|\/?\*).*/gm, "");

test.each([
  ["if (server.featureLevel >= 2) return;", 1],
  ["(server.featureLevel ?? 0) === 0 || 2 < this.#server.featureLevel", 2],
  ["requireFeatureLevel(server, KV_LEVEL);", 1],
  ['server.mode !== "kv" || !hasV3Api', 2],
  ["return server.hasV3Api ? a : b;", 1],
  ['server.mode === "gateway" ? null : { level: server.featureLevel }', 0],
])("%s has %i tests of a level", (line, count) => {
  expect(line.match(LEVEL_TEST) ?? []).toHaveLength(count);
});

test(`at most ${LEVEL_TESTS_MAX} places in the HTTP layer test a level`, () => {
  const places = globSync("http/**/*.ts", { cwd: SOURCE })
    .filter((path) => !path.includes(".test."))
    .flatMap((path) => (read(path).match(LEVEL_TEST) ?? []).map((text) => `${path}: ${text}`));

  expect(places.length).toBeGreaterThan(0);
  expect(places.length, places.join("\n")).toBeLessThanOrEqual(LEVEL_TESTS_MAX);
});

test.each(["BaseServer", "MemberServer", "GatewayServer"])("%s has no optional members", (name) => {
  const [body] = new RegExp(`^export interface ${name} .*?^}`, "ms").exec(read("api/server-api.ts"));

  expect(body.match(/^ {2}(?:readonly )?\w+\?/gm)).toBeNull();
});
