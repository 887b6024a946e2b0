// Checks when a new member prints its banner.

import { expect, test } from "vitest";
import { memberBanner } from "./banner.ts";
import { configFrom } from "./config/config.ts";
import { FlagSet } from "./config/flag-set.ts";
import type { MemberReport } from "./dev/channel.ts";
import type { Running } from "./running.ts";

const SERVING = { member: "1", leader: "1", raftTerm: 2, featureLevel: 0, memberCount: 1, isHealthy: true };

/** Returns the banner of a new member whose state is each of `reports` in turn. */
function bannerOf(args: string[], ...reports: Partial<MemberReport>[]): Promise<string | null> {
  const flags = new FlagSet();
  flags.parse(args);
  const running = { isNew: true, state: () => ({ ...SERVING, ...reports.shift() }) };
  return memberBanner(configFrom(flags), running as unknown as Running);
}

test("a member of a larger cluster has no banner", async () => {
  expect(await bannerOf([], { memberCount: 2 })).toBeNull();
});

test("the banner waits for the feature level that the member was started with", async () => {
  const banner = await bannerOf(["--feature-level=3"], { featureLevel: 0 }, { featureLevel: 3 });

  expect(banner).toContain("is ready at feature level 3");
});
