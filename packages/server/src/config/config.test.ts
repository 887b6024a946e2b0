import { expect, test } from "vitest";
import { createServer } from "../server.ts";
import type { ServerOptions } from "./config.ts";

const MINIMAL = { name: "a", dataDir: "/nowhere/data" };

test.each<[object, string]>([
  [{ name: "a" }, "the option dataDir is missing"],
  [{ dataDir: "/nowhere/data" }, "the option name is missing"],
  [{ ...MINIMAL, advertiseClientUrls: "http://a:1" }, "the option advertiseClientUrls must be a list"],
  [
    { ...MINIMAL, initialAdvertisePeerUrls: [undefined] },
    "the option initialAdvertisePeerUrls must be a list",
  ],
  [{ ...MINIMAL, forceNewCluster: "false" }, "the option forceNewCluster must be true or false"],
  [{ ...MINIMAL, electionMs: "1000" }, "the option electionMs must be a number"],
  [{ ...MINIMAL, snapshotCount: Number.NaN }, "the option snapshotCount must be a non-negative number"],
  [{ ...MINIMAL, maxWals: -1 }, "the option maxWals must be a non-negative number"],
  [{ ...MINIMAL, heartbeatMs: 0 }, "the option heartbeatMs must be above 0"],
  [{ ...MINIMAL, electionMs: 100 }, "the option electionMs must be at least twice"],
  [{ ...MINIMAL, initialClusterState: "New" }, "the option initialClusterState must be"],
  [{ ...MINIMAL, initialClusterState: "auto", featureLevel: 0 }, "requires a feature level above 0"],
])("names a missing or invalid option: %j", async (options, message) => {
  await expect(createServer(options as ServerOptions)).rejects.toThrow(message);
});
