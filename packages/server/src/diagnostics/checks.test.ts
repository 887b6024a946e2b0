import { randomFillSync } from "node:crypto";
import { join } from "node:path";
import { backUp, nodeFileSystem, pathsOf } from "@kv/wal";
import { expect, test } from "vitest";
import { createServer } from "../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  startSingle,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../../test/support/server.ts";

const THREE = "main=http://127.0.0.1:1,b=http://127.0.0.1:3,c=http://127.0.0.1:4";

test("a single member warns that it ignores peers added to its initial cluster", async () => {
  await using directory = await temporaryDirectory();
  await (await startSingle(memberConfig(directory.path))).server.close();

  const { server, lines } = await startSingle(memberConfig(directory.path, { initialCluster: THREE }));
  await server.close();

  expect(lines.filter((line) => line.includes("code=initial-cluster-ignored"))).toStrictEqual([
    expect.stringContaining("ignored=b,c"),
  ]);
});

test("a backup that is started without forceNewCluster warns that it is not a member", async () => {
  await using directory = await temporaryDirectory();
  const [source, target] = [join(directory.path, "source"), join(directory.path, "target")];
  await (await startSingle(memberConfig(source))).server.close();
  await backUp(
    { source: pathsOf(source), target: pathsOf(target) },
    { fileSystem: nodeFileSystem, random: (bytes) => randomFillSync(bytes) },
  );
  const [clock, disk] = [new ManualClock(), new StoppableDisk()];
  const lines: string[] = [];
  const deps = { logger: rememberingLogger(lines), clock, fileSystem: disk.fileSystem };
  await using server = await createServer(memberConfig(target), deps);

  await advanceUntil({ clock, disk }, () => lines.some((line) => line.includes("code=not-a-member")));

  expect(server.leader).toBe("0");
});
