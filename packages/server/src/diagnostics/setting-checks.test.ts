import { expect, test } from "vitest";
import { advanceUntil, memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";
import { withDefaults } from "../config/config.ts";
import { shortRetention } from "./setting-checks.ts";

const withCode = (lines: readonly string[], code: string) =>
  lines.filter((line) => line.includes(`code=${code}`));

test.each([
  [{}, undefined],
  [{ maxSnapshots: 5, maxWals: 5 }, "max-snapshots=5,max-wals=5"],
  [{ maxSnapshots: 0, maxWals: 0 }, undefined],
  [{ maxSnapshots: 1_000, maxWals: 6 }, undefined],
  [{ maxSnapshots: 1_000, snapshotCount: 100 }, "max-snapshots=1000"],
  [{ maxWals: 6, walSegmentBytes: 8_000_000 }, "max-wals=6"],
])("%j shortens the history through %s", (options, settings) => {
  const config = withDefaults({ name: "a", dataDir: "data", walSegmentBytes: 64_000_000, ...options });

  expect(shortRetention(config)?.["settings"]).toBe(settings);
});

test("a member warns about its retention limits once the level has a history", async () => {
  await using directory = await temporaryDirectory();
  const member = await startSingle(memberConfig(directory.path, { maxWals: 2 }));
  await using server = member.server;
  const warningsAfter = async (durationMs: number) => {
    const endMs = member.clock.now() + durationMs;
    await advanceUntil(member, () => member.clock.now() > endMs);
    return withCode(member.lines, "history-shortened");
  };
  expect(await warningsAfter(2_000)).toEqual([]);

  await server.raiseFeatureLevel(3);

  expect(await warningsAfter(2_000)).toEqual([expect.stringContaining("max-wals=2")]);
});

test.each([
  [0, { initialFeatureLevel: 3 }, 1],
  [3, { initialFeatureLevel: 3 }, 0],
  [0, { initialFeatureLevel: 3, featureLevel: 3 }, 0],
] as const)("data of level %i with %j causes %i warnings", async (level, options, count) => {
  await using directory = await temporaryDirectory();
  const first = await startSingle(memberConfig(directory.path, { initialFeatureLevel: level }));
  await first.server.close();

  const { server, lines } = await startSingle(memberConfig(directory.path, options));
  await server.close();

  const warning = expect.stringContaining("kvctl cluster upgrade]");
  expect(withCode([...first.lines, ...lines], "initial-level-ignored")).toEqual(Array(count).fill(warning));
});

test.each([
  [{}, 1],
  [{ featureLevel: 3 }, 0],
  [{ initialFeatureLevel: 3 }, 0],
] as const)("a member with %j logs %i times that features are off", async (options, count) => {
  await using directory = await temporaryDirectory();
  const member = await startSingle(memberConfig(directory.path, options));
  await using _ = member.server;
  const endMs = member.clock.now() + 70_000;
  await advanceUntil(member, () => member.clock.now() > endMs);

  const notice = expect.stringContaining("kvctl cluster upgrade]");
  expect(withCode(member.lines, "features-off")).toEqual(Array(count).fill(notice));
});

test.each([
  [3, 1],
  [4, 0],
] as const)("a member at level %i logs %i times what level 4 adds", async (featureLevel, count) => {
  await using directory = await temporaryDirectory();
  const member = await startSingle(memberConfig(directory.path, { featureLevel }));
  await using _ = member.server;
  const endMs = member.clock.now() + 70_000;
  await advanceUntil(member, () => member.clock.now() > endMs);

  const notice = expect.stringMatching(/apply once.*kvctl cluster upgrade]/);
  expect(withCode(member.lines, "upgrade-available")).toEqual(Array(count).fill(notice));
});
