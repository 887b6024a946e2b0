// Checks that every mutation still matches the source text it replaces. Running the mutations takes
// minutes, so the long suites do that.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { DRIVER } from "../../packages/raft/mutations/driver.mjs";
import { DURABILITY } from "../../packages/raft/mutations/durability.mjs";
import { ELECTIONS_AND_LOG } from "../../packages/raft/mutations/elections-and-log.mjs";
import { LEASES_AND_PROFILES } from "../../packages/raft/mutations/leases-and-profiles.mjs";
import { MEMBERSHIP_AND_STORAGE } from "../../packages/raft/mutations/membership-and-storage.mjs";
import { REPLICA } from "../../packages/raft/mutations/replica.mjs";
import { STARTS_AND_JOINS } from "../../packages/raft/mutations/starts-and-joins.mjs";
import { MUTATIONS as PAST_BUGS } from "../../testing/sim/mutations.ts";

const PACKAGES = join(import.meta.dirname, "../../packages");
const RAFT_MUTATIONS = [
  ELECTIONS_AND_LOG,
  MEMBERSHIP_AND_STORAGE,
  DURABILITY,
  LEASES_AND_PROFILES,
  STARTS_AND_JOINS,
  DRIVER,
  REPLICA,
].flat();

test.for([
  ["raft", RAFT_MUTATIONS, "raft/src"],
  ["member", PAST_BUGS, ""],
])("each %s mutation matches exactly one location in the sources", ([, mutations, folder]) => {
  const lost = mutations.flatMap(({ edits }) =>
    edits
      .filter(([file, text]) => readFileSync(join(PACKAGES, folder, file), "utf8").split(text).length !== 2)
      .map(([file, text]) => ({ file, text })),
  );

  expect(mutations.length).toBeGreaterThan(0);
  expect(lost).toEqual([]);
});

test("each raft mutation names test files that exist", () => {
  const names = RAFT_MUTATIONS.flatMap(({ tests }) => tests);

  expect(names.filter((name) => !existsSync(join(PACKAGES, `raft/src/${name}.test.ts`)))).toEqual([]);
});
