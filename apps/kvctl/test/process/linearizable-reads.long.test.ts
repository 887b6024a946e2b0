// Reads with default settings while a three-member cluster loses its leader, and then its quorum.

import { once } from "node:events";
import { Client } from "@kv/client";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { start } from "../harness/kvctl-process.ts";

test("an election fails no read, and without a quorum only stale reads succeed", async () => {
  await using cluster = await startCluster(3, { timeouts: "production" });
  const endpoints = cluster.members.map(({ clientUrl }) => clientUrl);
  const kvctl = async (line: string): Promise<readonly [unknown, string]> => {
    const child = start("--endpoints", endpoints.join(), ...line.split(" "));
    const [status]: unknown[] = await once(child, "close");
    return [status, child.text.stdout];
  };
  await using client = new Client({ endpoints });
  await client.keys.set("/a", "1");
  const leader = await cluster.leader();

  await leader.crash();

  const [found, got, listed] = await Promise.all([client.keys.find("/a"), kvctl("get /a"), kvctl("ls /")]);
  expect([found?.node.value, got, listed]).toEqual(["1", [0, "1\n"], [0, "/a\n"]]);
  expect(await kvctl("get /missing")).toEqual([4, ""]);

  await cluster.others(leader)[0]?.crash();

  const lines = ["get /a", "get /missing", "ls /", "export"];
  const [failed] = await Promise.all([
    Promise.all(lines.map(kvctl)),
    expect(client.keys.find("/a")).rejects.toHaveProperty("attempts"),
  ]);
  expect(failed).toEqual(lines.map(() => [2, ""]));
  expect(await kvctl("get --stale /a")).toEqual([0, "1\n"]);
  expect((await client.keys.find("/a", { stale: true }))?.node.value).toBe("1");
});
