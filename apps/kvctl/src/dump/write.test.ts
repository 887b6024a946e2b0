import { Client } from "@kv/client";
import type { Transport } from "@kv/client";
import { expect, test } from "vitest";
import { writeEntries } from "./write.ts";

test("writes as guest where allowed, and tries each denied directory only once", async () => {
  const requests: string[] = [];
  const transport: Transport = {
    send: async ({ path, headers }) => {
      const who = "authorization" in headers ? "root" : "guest";
      if (path.startsWith("/v2/")) requests.push(`${who} ${path.replace("/v2/keys", "")}`);
      const isAllowed = who === "root" || path.includes("/open/");
      const reply = isAllowed
        ? { action: "set", node: { key: "/a", value: "v", createdIndex: 1, modifiedIndex: 1 } }
        : { errorCode: 110, message: "The request requires user authentication", index: 0 };
      const body = (async function* () {
        yield Buffer.from(JSON.stringify(reply));
      })();
      return { status: isAllowed ? 200 : 401, header: () => "1", body };
    },
    close: async () => {},
  };
  await using root = new Client({ transport, credentials: { username: "root", password: "secret" } });
  await using guest = new Client({ transport });
  const entries = ["/closed/1", "/open/1", "/closed/2"].map((key) => ({ key, value: "v", ttl: null }));

  await writeEntries(root, entries, { root: "", concurrency: 1, guest, onWritten: () => {} });

  expect(requests).toEqual(["guest /closed/1", "root /closed/1", "guest /open/1", "root /closed/2"]);
});

const done = (node: object) => [200, { action: "get", node: { key: "/d", ...node } }] as const;

test.each([
  ["is not updated if neither side has a TTL", null, { node: { dir: true } }, 0],
  ["loses its TTL", null, { node: { dir: true, ttl: 9, expiration: "2100-01-01T00:00:00Z" } }, 1],
  ["gets a TTL", 600, { node: { dir: true } }, 1],
  ["is updated if the user cannot read it", null, { errorCode: 110, message: "no", index: 0 }, 1],
])("an existing directory %s", async (_, ttl, read, updateCount) => {
  const updates: string[] = [];
  const transport: Transport = {
    send: async (request) => {
      const isUpdate = JSON.stringify(request).includes("prevExist");
      if (isUpdate) updates.push(request.path);
      const ofRead = "node" in read ? done(read.node) : ([401, read] as const);
      const ofWrite = isUpdate
        ? done({ dir: true })
        : ([403, { errorCode: 102, message: "no", index: 0 }] as const);
      const [status, reply] = request.method === "GET" ? ofRead : ofWrite;
      const body = (async function* () {
        yield Buffer.from(JSON.stringify(reply));
      })();
      return { status, header: () => "1", body };
    },
    close: async () => {},
  };
  await using client = new Client({ transport });

  await writeEntries(client, [{ key: "/d", value: null, ttl }], {
    root: "",
    concurrency: 1,
    onWritten: () => {},
  });

  expect(updates).toHaveLength(updateCount);
});
