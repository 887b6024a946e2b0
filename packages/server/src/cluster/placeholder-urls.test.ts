// A member in somebody's program, which has told it no more than a name and a directory.

import type { NodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { withDefaults, type ServerConfig } from "../config.ts";
import { bodyOf, fakeRequest } from "../http/testing/fake-request.ts";
import { createServer } from "../server.ts";
import { rememberingLogger, startLone, temporaryDirectory, turnUntil } from "../server.test.support.ts";

const OTHER = ["http://127.0.0.1:3"];

function bare(dataDir: string): ServerConfig {
  return withDefaults({ name: "one", dataDir });
}

test("other members can tell that it has run, and clients get no URL that leads nowhere", async () => {
  await using directory = await temporaryDirectory();
  await using server = (await startLone(bare(directory.path))).server;

  const told = await bodyOf(await server.peerHandler(fakeRequest("GET", "/members")));

  expect(JSON.parse(told)).toMatchObject([{ name: "one", clientURLs: [expect.any(String)] }]);
  expect(server.members()).toMatchObject([{ name: "one", clientUrls: [] }]);
});

test("it does not publish itself again and again, as if somebody had changed what it told", async () => {
  await using directory = await temporaryDirectory();
  const member = await startLone(bare(directory.path));
  await using server = member.server;
  const { etcdIndex } = server;

  const later = member.clock.now() + 40_000;
  await turnUntil(member, () => member.clock.now() > later);

  expect(server.etcdIndex).toBe(etcdIndex);
});

test("it takes no other member until it has a peer URL, and then is known there, right after its start too", async () => {
  await using directory = await temporaryDirectory();
  {
    await using server = (await startLone(bare(directory.path))).server;
    await expect(server.addMember(OTHER)).rejects.toMatchObject({ code: "E_NO_PEER_URL" });
    expect(server.members()).toHaveLength(1);
  }
  const initialAdvertisePeerUrls = ["http://127.0.0.1:1"];
  const options = {
    name: "one",
    dataDir: directory.path,
    initialAdvertisePeerUrls,
    strictReconfigCheck: true,
  };
  await using server = await createServer(options, { logger: rememberingLogger([]) });

  await server.addMember(OTHER);

  expect(server.members().find(({ id }) => id === server.id)?.peerUrls).toEqual(initialAdvertisePeerUrls);
});

test.each(["one", "a\n", "0", undefined])("%j is not found as an id, and the member goes on", async (id) => {
  await using directory = await temporaryDirectory();
  await using server = (await startLone(bare(directory.path))).server;
  const refusal = { code: "E_ID_NOT_FOUND" };

  await expect(server.removeMember(id as NodeId)).rejects.toMatchObject(refusal);
  await expect(server.updateMember(id as NodeId, OTHER)).rejects.toMatchObject(refusal);

  await server.updateMember(server.id, OTHER);
  expect(server.members()[0]?.peerUrls).toEqual(OTHER);
});
