import { expect, test } from "vitest";
import { newRequest } from "../entries/v2/request.ts";
import {
  advanceUntil,
  memberConfig,
  rememberingLogger,
  startSingle,
  temporaryDirectory,
} from "../../test/support/server.ts";
import { createMemoryServer } from "../server.ts";
import { requireFeatureLevel } from "./feature-level.ts";

test("a new member is ready at level 4, and its first key has index 4", async () => {
  const config = { name: "a", advertiseClientUrls: [], featureLevel: 3 as const };
  await using server = createMemoryServer(config, { logger: rememberingLogger([]) });
  const { event } = await server.do({ ...newRequest("PUT", "/1/a"), val: "1" });
  expect(event?.node.modifiedIndex).toBe(4);
  expect([server.featureLevel, server.clusterVersion]).toEqual([4, "2.3.0"]);
});

test("raising the level takes one index and a snapshot, and survives a restart without the option", async () => {
  await using directory = await temporaryDirectory();
  const member = await startSingle(memberConfig(directory.path));
  const { server, lines } = member;
  expect(() => requireFeatureLevel(server, 3)).toThrow(expect.objectContaining({ errorCode: 600 }));
  await expect(server.raiseFeatureLevel(5)).rejects.toMatchObject({ errorCode: 209 });
  const before = server.etcdIndex;
  const raised = Promise.all([server.raiseFeatureLevel(3), server.raiseFeatureLevel(3)]);
  await advanceUntil(member, () => lines.some((line) => line.includes("saved snapshot")));
  await raised;
  expect([server.featureLevel, server.etcdIndex]).toEqual([3, before + 1]);
  await server.close();

  await using restarted = (await startSingle(memberConfig(directory.path, { takeOverV3Data: true }))).server;
  expect([restarted.featureLevel, restarted.peek("/0/version")]).toEqual([3, "100.3.0"]);
});
