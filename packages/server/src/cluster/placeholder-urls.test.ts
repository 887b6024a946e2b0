// An embedded member that is configured with only a name and a data directory.

import type { NodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { withDefaults, type ServerConfig } from "../config/config.ts";
import { bodyOf, fakeRequest } from "../../test/support/http/fake-request.ts";
import { createServer } from "../server.ts";
import {
  rememberingLogger,
  startSingle,
  temporaryDirectory,
  advanceUntil,
} from "../../test/support/server.ts";

const OTHER = ["http://127.0.0.1:3"];

function bare(dataDir: string): ServerConfig {
  return withDefaults({ name: "one", dataDir });
}

test("peers see that it has started, and clients do not see the placeholder URL", async () => {
  await using directory = await temporaryDirectory();
  await using server = (await startSingle(bare(directory.path))).server;

  const told = await bodyOf(await server.peerHandler(fakeRequest("GET", "/members")));

  expect(JSON.parse(told)).toMatchObject([{ name: "one", clientURLs: [expect.any(String)] }]);
  expect(server.members()).toMatchObject([{ name: "one", clientUrls: [] }]);
});

test("does not mistake the placeholder for changed attributes and republish them", async () => {
  await using directory = await temporaryDirectory();
  const member = await startSingle(bare(directory.path));
  await using server = member.server;
  const { etcdIndex } = server;

  const later = member.clock.now() + 40_000;
  await advanceUntil(member, () => member.clock.now() > later);

  expect(server.etcdIndex).toBe(etcdIndex);
});

test("rejects additions until it has a peer URL, then stores that URL, even right after a start", async () => {
  await using directory = await temporaryDirectory();
  {
    await using server = (await startSingle(bare(directory.path))).server;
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

test.each(["one", "a\n", "0", undefined])(
  "%j is rejected as a member ID without stopping the member",
  async (id) => {
    await using directory = await temporaryDirectory();
    await using server = (await startSingle(bare(directory.path))).server;
    const rejection = { code: "E_ID_NOT_FOUND" };

    await expect(server.removeMember(id as NodeId)).rejects.toMatchObject(rejection);
    await expect(server.updateMember(id as NodeId, OTHER)).rejects.toMatchObject(rejection);

    await server.updateMember(server.id, OTHER);
    expect(server.members()[0]?.peerUrls).toEqual(OTHER);
  },
);
