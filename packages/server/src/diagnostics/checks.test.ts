import { randomFillSync } from "node:crypto";
import { join } from "node:path";
import { parseNodeId } from "@kv/raft";
import { backUp, nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, test } from "vitest";
import { newMember } from "../cluster/member.ts";
import { createServer } from "../server.ts";
import {
  loneConfig,
  ManualClock,
  rememberingLogger,
  startLone,
  StoppableDisk,
  temporaryDirectory,
  turnUntil,
} from "../server.test.support.ts";
import { whyAlone, whyMissed } from "./alone.ts";

const THREE = "lone=http://127.0.0.1:1,b=http://127.0.0.1:3,c=http://127.0.0.1:4";

test("a member that was started alone says that it does not look for those whom the settings name now", async () => {
  await using directory = await temporaryDirectory();
  await (await startLone(loneConfig(directory.path))).server.close();

  const { server, lines } = await startLone(loneConfig(directory.path, { initialCluster: THREE }));
  await server.close();

  expect(lines.filter((line) => line.includes("of its own"))).toStrictEqual([
    expect.stringContaining("this member is a cluster of its own, and does not look for b and c"),
  ]);
});

test.each([
  ["is among others", 3, THREE],
  ["is meant to be alone", 1, "lone=http://127.0.0.1:1"],
  ["was renamed", 1, "former=http://127.0.0.1:1"],
  ["has a list that cannot be read", 1, "b=nowhere"],
])("one that %s says nothing", (_, memberCount, initialCluster) => {
  expect(whyAlone(memberCount, loneConfig("", { initialCluster }))).toBeNull();
});

test("a backup that is started as it is says what it needs", async () => {
  await using directory = await temporaryDirectory();
  const [source, target] = [join(directory.path, "source"), join(directory.path, "target")];
  await (await startLone(loneConfig(source))).server.close();
  await backUp(
    { source: pathsOf(source), target: pathsOf(target) },
    { fileSystem: nodeFileSystem, random: (bytes) => randomFillSync(bytes) },
  );
  const [clock, disk] = [new ManualClock(), new StoppableDisk()];
  const lines: string[] = [];
  const deps = { logger: rememberingLogger(lines), clock, fileSystem: disk.fileSystem };
  await using server = await createServer(loneConfig(target), deps);

  await turnUntil({ clock, disk }, () => lines.some((line) => line.includes("once with forceNewCluster")));

  expect(server.leader).toBe("0");
});

test("a member among others says when its options name another place than they know", () => {
  const settings = loneConfig("");
  const id = parseNodeId("1");
  const other = newMember(parseNodeId("2"), ["http://b:1"]);
  const moved = newMember(id, ["http://former:1"]);

  expect(whyMissed(id, [moved, other], settings)).toContain("look for this one at http://former:1");
  expect(whyMissed(id, [newMember(id, settings.initialAdvertisePeerUrls), other], settings)).toBeNull();
  expect(whyMissed(id, [moved], settings)).toBeNull();
});
