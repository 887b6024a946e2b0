// Tests which requests keep a follower from offering to learn of commits later.

import { expect, test, vi } from "vitest";
import { TestApi } from "../../test/support/http/api.ts";
import { bodyOf, fakeRequest } from "../../test/support/http/fake-request.ts";

const latest = vi.hoisted(() => ({ hasReaders: (): boolean | undefined => undefined }));

vi.mock(import("@kv/raft/node"), async (original) => {
  const module = await original();
  class RaftNode extends module.RaftNode {
    constructor(...parameters: ConstructorParameters<typeof module.RaftNode>) {
      super(...parameters);
      latest.hasReaders = () => parameters[0].hasReaders?.();
    }
  }
  return { ...module, RaftNode };
});

test.each<[string, object?]>([
  ["GET /v2/keys/a"],
  ["GET /kv/raw/a?stale=true"],
  ["GET /kv/list/a?stale=true"],
  ["GET /v1/kv/a?stale"],
  ["POST /kv/txn?stale=true", { reads: [{ key: "/a" }] }],
  ["POST /v3/kv/range", { key: btoa("/a"), serializable: true }],
])("%s counts as a reader once", async (line, body) => {
  await using api = await TestApi.start();
  await api.txn({ writes: [{ op: "set", key: "/a", value: "1" }] });
  latest.hasReaders();
  const [method = "", url = ""] = line.split(" ");

  const response = await api.handler(fakeRequest(method, url, { body: JSON.stringify(body) ?? "" }));
  await bodyOf(response);

  expect(response.status).toBe(200);
  expect([latest.hasReaders(), latest.hasReaders()]).toEqual([true, false]);
});

test("a member at level 0 always has readers", async () => {
  await using _ = await TestApi.start(0);

  expect([latest.hasReaders(), latest.hasReaders()]).toEqual([true, true]);
});
