// strictReconfigCheck on a running server. reconfig-check.test.ts covers which changes it rejects.

import { expect, test } from "vitest";
import { createServer } from "../server.ts";
import {
  rememberingLogger,
  memberConfig,
  startSingle,
  temporaryDirectory,
} from "../../test/support/server.ts";

test("with strictReconfigCheck a change that would lose quorum is rejected before it is proposed", async () => {
  await using directory = await temporaryDirectory();
  const { server } = await startSingle(memberConfig(directory.path, { strictReconfigCheck: true }));
  const rejection = { code: "E_NOT_ENOUGH_STARTED" };

  await expect(server.removeMember(server.id)).rejects.toMatchObject(rejection);
  await server.addMember(["http://127.0.0.1:3"]);
  const { raftIndex } = server;
  await expect(server.addMember(["http://127.0.0.1:4"])).rejects.toMatchObject(rejection);

  expect(server.raftIndex).toBe(raftIndex);
  expect(server.members()).toHaveLength(2);
  await server.close();
});

test("without strictReconfigCheck the only member may be removed", async () => {
  await using directory = await temporaryDirectory();
  const { server } = await startSingle(memberConfig(directory.path));

  await server.removeMember(server.id);

  expect(server.members()).toEqual([]);
  await server.close();
});

test.each([
  [{}, "rejected"],
  [{ strictReconfigCheck: false }, "fulfilled"],
])("at level 4 with the options %j, removing the only member is %s", async (options, status) => {
  await using directory = await temporaryDirectory();
  await using server = await createServer(
    { name: "one", dataDir: directory.path, featureLevel: 4, ...options },
    { logger: rememberingLogger([]) },
  );
  await expect.poll(() => server.featureLevel, { timeout: 30_000 }).toBe(4);

  expect(await Promise.allSettled([server.removeMember(server.id)])).toMatchObject([{ status }]);
});
