import { Client } from "@kv/client";
import type { Transport } from "@kv/client";
import { expect, test } from "vitest";
import { writeEntries } from "./write-entries.ts";

test("what guests may write goes without a password, and a directory that is closed to them is tried once", async () => {
  const asked: string[] = [];
  const transport: Transport = {
    send: async ({ path, headers }) => {
      const who = "authorization" in headers ? "root" : "guest";
      asked.push(`${who} ${path.replace("/v2/keys", "")}`);
      const isAllowed = who === "root" || path.includes("/open/");
      const answer = isAllowed
        ? { action: "set", node: { key: "/a", value: "v", createdIndex: 1, modifiedIndex: 1 } }
        : { errorCode: 110, message: "The request requires user authentication", index: 0 };
      const body = (async function* () {
        yield Buffer.from(JSON.stringify(answer));
      })();
      return { status: isAllowed ? 200 : 401, header: () => "1", body };
    },
    close: async () => {},
  };
  await using root = new Client({ transport, credentials: { username: "root", password: "secret" } });
  await using guest = new Client({ transport });
  const entries = ["/closed/1", "/open/1", "/closed/2"].map((key) => ({ key, value: "v", ttl: null }));

  await writeEntries(root, entries, { root: "", concurrency: 1, guest, onWritten: () => {} });

  expect(asked).toEqual(["guest /closed/1", "root /closed/1", "guest /open/1", "root /closed/2"]);
});
