import { expect, test } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest, headerOf } from "../../../test/support/http/fake-request.ts";
import { fakeProcess } from "../../../test/support/http/fake-process.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

const now = () => 0n;

test("prints one variable per line, sorted by name", async () => {
  const server = new MemoryServer(now);
  const handler = checkedHandler(server, { now, logger: silentLogger, process: fakeProcess() });

  const response = await handler(fakeRequest("GET", "/debug/vars"));

  expect(headerOf(response, "Content-Type")).toBe("application/json; charset=utf-8");
  expect(await bodyOf(response)).toBe(
    '{\n"cmdline": ["kvd","--name","<one>"],\n"file_descriptor_limit": 1024,\n"memstats": {"heapUsed":1},\n' +
      '"raft.status": {"id":"8e9e05c52164694d","term":2,"vote":"8e9e05c52164694d","commit":4,"lead":"8e9e05c52164694d",' +
      '"raftState":"StateLeader","progress":{"8e9e05c52164694d":{"match":4,"next":5,"state":"ProgressStateReplicate"}}}\n}\n',
  );
});

test.each(["/metrics", "/debug/vars", "/config/local/log"])(
  "%s returns 404 without admin hooks",
  async (path) => {
    const handler = checkedHandler(new MemoryServer(now), { now, logger: silentLogger });

    expect(await handler(fakeRequest("GET", path))).toMatchObject({ status: 404 });
  },
);

test.each(["GET", "HEAD", "POST"])("/metrics responds to %s", async (method) => {
  const handler = checkedHandler(new MemoryServer(now), {
    now,
    logger: silentLogger,
    process: fakeProcess(),
  });

  expect(await handler(fakeRequest(method, "/metrics"))).toMatchObject({ status: 200 });
});
