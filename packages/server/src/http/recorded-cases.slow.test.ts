// Replays the recorded cases in conformance/ against the kv engine and an in-memory member over loopback. Of
// the cases that need a dedicated server, only the auth cases run here, since they need just an empty store.
// Their quirks match etcd's.

import { readdirSync } from "node:fs";
import type { Engine } from "@kv/http";
import { beforeAll, describe, expect, test } from "vitest";
import { listenKv } from "../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../http/src/engine/node/node.ts";
import { clientHandler } from "./client-handler.ts";
import { listenThroughHttp2 } from "../../test/support/http/http2-bridge.ts";
import { fakeProcess } from "../../test/support/http/fake-process.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../test/support/http/started-server.ts";

interface RecordedCase {
  readonly theme: string;
  readonly name: string;
  readonly needs?: string;
  readonly slow?: boolean;
  readonly quirk?: boolean;
  readonly steps: readonly Step[];
}

interface Step {
  readonly raw?: string;
  readonly http?: string;
  readonly expect?: object;
}

interface ReplayModule {
  readonly loadCases: (files: readonly string[]) => RecordedCase[];
  readonly runCase: (recorded: RecordedCase, baseUrl: string) => Promise<string[]>;
}

const CONFORMANCE = new URL("../../../../conformance/", import.meta.url);
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- plain JavaScript, its signatures are above
const { loadCases, runCase } = (await import(
  /* @vite-ignore */ new URL("replay.mjs", CONFORMANCE).href
)) as ReplayModule;

const THEMES = /^(keys-.*|watch.*|ttl|refresh|encoding|http|cors|misc|stats|members|auth)\.jsonl$/;

/** Cases that need the host process. */
const OF_PROGRAM = new Set(["misc/metrics"]);

/** Cases that Node's parser decides differently. See engine/node/node.ts. */
const OF_NODE_PARSER = new Set(["http/method-lower-case-405"]);

const CASE_TIMEOUT_MS = 30_000;

const cases = readdirSync(new URL("cases/", CONFORMANCE))
  .filter((file) => THEMES.test(file))
  .flatMap((file) => loadCases([new URL(`cases/${file}`, CONFORMANCE).pathname]))
  .filter(({ theme, needs, quirk }) => theme === "auth" || (needs === undefined && quirk !== true));

// By default, run a fixed third of the cases and none that wait for a TTL. CI sets KV_CASES=all.
const isLong = process.env["KV_CASES"] === "long";
const isWhole = isLong || process.env["KV_CASES"] === "all";
const selected = isWhole ? cases : cases.filter(({ slow }, index) => slow !== true && index % 3 === 0);
const titled = selected.map((recorded) => ({ title: `${recorded.theme}/${recorded.name}`, recorded }));
const isExpectedToFail = (title: string): boolean => OF_PROGRAM.has(title);

/** Runs a case on its own server, so that slow cases can run concurrently. */
async function runAlone(
  recorded: RecordedCase,
  listen: Engine = listenKv,
  level: 0 | 3 = 0,
): Promise<string[]> {
  await using server = await startedServer(level);
  const handler = clientHandler(server, { now, logger: silentLogger, process: fakeProcess() });
  await using listener = await listen(handler, {
    host: "127.0.0.1",
    port: 0,
    tls: null,
    logger: silentLogger,
  });
  return await runCase(recorded, listener.url);
}

function now(): bigint {
  return BigInt(Date.now()) * 1_000_000n;
}

const slowRuns = new Map<string, Promise<string[]>>();

beforeAll(() => {
  for (const { title, recorded } of titled) {
    if (recorded.slow !== true) continue;
    slowRuns.set(title, runAlone(recorded));
    slowRuns.set(`${title} at level 3`, runAlone(recorded, listenKv, 3));
  }
});

test("loads the recordings", () => {
  expect(cases.length).toBeGreaterThan(350);
});

const expectedToPass = titled.filter(({ title }) => !isExpectedToFail(title));

test.each(expectedToPass)("$title", { timeout: CASE_TIMEOUT_MS }, async ({ title, recorded }) => {
  expect(await (slowRuns.get(title) ?? runAlone(recorded))).toEqual([]);
});

/** These cases rely on etcd 2's guest role with full access, which only level 0 creates. */
const WITH_OPEN_GUEST = new Set([
  "auth/guest-has-full-access-by-default",
  "auth/guest-read-only",
  "auth/empty-authorization-is-guest",
  "auth/guest-root-directory-with-and-without-slash",
]);

test.each(expectedToPass.filter(({ title }) => WITH_OPEN_GUEST.has(title)))(
  "$title denies the guest at level 3",
  async ({ recorded }) => {
    expect((await runAlone(recorded, listenKv, 3)).join()).toContain("got 401");
  },
);

// By default, a quarter of the selected cases also run at level 3. CI runs all of them.
const atLevel3 = expectedToPass
  .filter(({ title }) => !WITH_OPEN_GUEST.has(title))
  .filter((_, index) => isWhole || index % 4 === 0)
  .map(({ title, recorded }) => ({ title: `${title} at level 3`, recorded }));

test.each(atLevel3)("$title", { timeout: CASE_TIMEOUT_MS }, async ({ title, recorded }) => {
  expect(await (slowRuns.get(title) ?? runAlone(recorded, listenKv, 3))).toEqual([]);
});

// Raw bytes and HTTP/1.0 have no equivalent in HTTP/2, and the bridge uses Node's parser. Only the long tier runs all.
const overHttp2 = expectedToPass
  .filter((_, index) => isLong || index % 4 === 0)
  .filter(({ recorded }) => recorded.steps.every(({ raw, http }) => raw === undefined && http === undefined))
  .filter(({ title }) => !OF_NODE_PARSER.has(title))
  .map(({ title, recorded }) => ({ title: `HTTP/2: ${title}`, recorded: withoutFraming(recorded) }));

describe("over HTTP/2", () => {
  // These start after the others, because too many concurrent cases delay each other's steps beyond their TTLs.
  beforeAll(() => {
    for (const { title, recorded } of overHttp2)
      if (recorded.slow === true) slowRuns.set(title, runAlone(recorded, listenThroughHttp2));
  });

  test.each(overHttp2)("$title", { timeout: CASE_TIMEOUT_MS }, async ({ title, recorded }) => {
    expect(await (slowRuns.get(title) ?? runAlone(recorded, listenThroughHttp2))).toEqual([]);
  });
});

/** Removes the expectations about chunks and connections, which only HTTP/1.1 has. */
function withoutFraming(recorded: RecordedCase): RecordedCase {
  const steps = recorded.steps.map((step) =>
    step.expect === undefined
      ? step
      : { ...step, expect: { ...step.expect, framing: undefined, closed: undefined } },
  );
  return { ...recorded, steps };
}

// Run the engine-dependent themes on node:http too.
const ofEngines = titled.filter(({ recorded }) => recorded.theme === "http" || recorded.theme === "encoding");

test.each(ofEngines.filter(({ title }) => !OF_NODE_PARSER.has(title)))(
  "$title on node:http",
  { timeout: CASE_TIMEOUT_MS },
  async ({ recorded }) => {
    expect(await runAlone(recorded, listenNode)).toEqual([]);
  },
);

test.each(ofEngines.filter(({ title }) => OF_NODE_PARSER.has(title)))(
  "$title does not pass on node:http",
  async ({ recorded }) => {
    expect(await runAlone(recorded, listenNode)).not.toEqual([]);
  },
);

// When one of these passes, remove it from the expected failures.
test.each(titled.filter(({ title }) => isExpectedToFail(title)))(
  "$title does not pass yet",
  async ({ recorded }) => {
    expect(await runAlone(recorded)).not.toEqual([]);
  },
);
