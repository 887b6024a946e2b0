import { RaftError } from "@kv/raft";
import { RaftNode } from "@kv/raft/node";
import { expect, test, vi } from "vitest";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { fakeRequest } from "../../test/support/http/fake-request.ts";
import { checkedHandler } from "../../test/support/http/leak-check.ts";
import { startedServer } from "../../test/support/http/started-server.ts";
import { newRequest } from "../entries/v2/request.ts";

test.for(["/v2/keys/?quorum=true", "/v2/auth/users?quorum=true", "/kv/list/?hidden=true"])(
  "the linearizable read %s writes no log entry",
  async (url) => {
    await using server = await startedServer();
    const handler = checkedHandler(server, { logger: silentLogger });
    using submit = vi.spyOn(RaftNode.prototype, "submit");
    using readIndex = vi.spyOn(RaftNode.prototype, "read");
    // The member also writes entries of its own, such as SYNC.
    const readEntries = () => submit.mock.calls.filter(([data]) => Buffer.from(data).includes("QGET"));

    expect((await handler(fakeRequest("GET", url))).status).toBe(200);

    expect(readIndex).toHaveBeenCalled();
    expect(readEntries()).toEqual([]);
    await server.do(newRequest("QGET", "/1"));
    expect(readEntries()).toHaveLength(1);
  },
);

test("a linearizable v2 read goes through the raft log if the read index is not confirmed", async () => {
  await using server = await startedServer();
  const handler = checkedHandler(server, { logger: silentLogger });
  using submit = vi.spyOn(RaftNode.prototype, "submit");
  using readIndex = vi.spyOn(RaftNode.prototype, "read");
  readIndex.mockRejectedValue(new RaftError("E_LOST", "no quorum"));

  expect((await handler(fakeRequest("GET", "/v2/keys/?quorum=true"))).status).toBe(200);

  expect(submit.mock.calls.filter(([data]) => Buffer.from(data).includes("QGET"))).toHaveLength(1);
});
