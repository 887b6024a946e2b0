// Checks that deprecated names still work at run time. `pnpm api check` covers their types.

import { expect, test } from "vitest";
import { clusterView } from "./http/ui/cluster-view.ts";
import { fakeRequest } from "../test/support/http/fake-request.ts";
import { MemoryServer } from "../test/support/http/memory-server.ts";
import * as api from "./index.ts";
import { memberConfig, startSingle, temporaryDirectory } from "../test/support/server.ts";

test("deprecated exports are aliases of their replacements", () => {
  expect(api.whenKnown).toBe(api.waitUntilReady);
  expect(api.checkedRequest).toBe(api.validateRequest);
});

test("EtcdServer.askMembers returns the member statuses", async () => {
  await using directory = await temporaryDirectory();
  await using server = (await startSingle(memberConfig(directory.path))).server;

  expect((await server.askMembers()).get(server.id)).toMatchObject({ isReachable: true });
});

test("the console calls askMembers on a Server that has no memberStatuses", async () => {
  const server = new MemoryServer(() => 0n);
  const askMembers = () => Promise.resolve(new Map([[server.id, { isReachable: false, status: null }]]));

  expect((await clusterView(Object.assign(server, { askMembers }))).members).toMatchObject([
    { isReachable: false },
  ]);
});

test.each([
  [{ repeatsReads: true }, true],
  [{ repeatsReads: true, getFastPath: false }, false],
  [{}, false],
])("with %j, the GET fast path is enabled: %j", async (options, isEnabled) => {
  await using directory = await temporaryDirectory();
  await using server = (await startSingle(memberConfig(directory.path))).server;
  await server.do({ ...api.newRequest("PUT", "/1/a"), val: "1" });

  const response = await api.clientHandler(server, options)(fakeRequest("GET", "/v2/keys/a"));

  expect(response.again !== undefined).toBe(isEnabled);
});
