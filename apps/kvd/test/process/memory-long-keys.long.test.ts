// Fills a small heap with long keys, and then uses every route that returns or deletes many keys.
// KV_CASES=long runs every shape and length, and reads each response to its end.

import process from "node:process";
import { expect, test } from "vitest";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import { sweepUntilDeadline } from "../../../../testing/harness/sweep.ts";

const IS_LONG = process.env["KV_CASES"] === "long";

const SHAPES = {
  names: (n: number, units: number) => `/d/${n}`.padEnd(units, "k"),
  "shared directory": (n: number, units: number) => `${"/d/".padEnd(units, "k")}/${n}`,
  "escaped names": (n: number, units: number) => `/d/${n}`.padEnd(units / 2, '"'),
};
type Shape = keyof typeof SHAPES;

const CASES: readonly (readonly [Shape, number])[] = IS_LONG
  ? (Object.keys(SHAPES) as Shape[]).flatMap((shape) =>
      [15_000, 150_000, 900_000].map((units) => [shape, units] as const),
    )
  : [
      ["names", 150_000],
      ["names", 900_000],
    ];

/** As many readers as can list a directory at a time. Reading to the end takes too long for that. */
const READER_COUNT = IS_LONG ? 4 : 16;

const READS = [
  "/v2/keys/d?recursive=true&sorted=true",
  "/kv/list/d?recursive=true",
  "/kv/list/d?recursive=true&limit=1000",
  "/kv/targets/d",
  "/kv/watch?key=/d&recursive=true&initial=true",
  "/kv/watch?key=/d&recursive=true&from=1",
  "/v1/kv/d?recurse",
  "/v1/kv/d?keys",
  "/kv/backup",
  "/kv/usage/d",
  "/ui/api/names/d",
  "/ui/api/count/d",
  "/ui/api/find/d?text=host",
  "/ui/api/instances?key=/d",
  "/ui/api/locks?key=/d",
  "/ui/api/leases",
];

/** Reads a response and returns its status. A watch is read until it has caught up. */
async function read(url: string): Promise<number> {
  const { status, body } = await fetch(url);
  for await (const chunk of body ?? [])
    if (!IS_LONG || Buffer.from(chunk as Uint8Array).includes("event: progress")) break;
  return status;
}

sweepUntilDeadline("long key cases");

test.each(CASES)(
  "a member survives keys with long %s of %i characters",
  { timeout: 300_000 },
  async (shape, units) => {
    await using member = await newMember("single");
    member.env = { NODE_OPTIONS: "--max-old-space-size=64" };
    await member.start([...initialCluster([member]), "--feature-level=3", "--consul-api"]);
    await member.process.logged(/set the initial cluster version/);
    const send = (method: string, path: string, body: object = {}): Promise<Response> =>
      fetch(member.clientUrl + path, { method, body: JSON.stringify(body) });
    const { id: lease } = (await (await send("POST", "/kv/leases", { ttl: 600 })).json()) as { id: string };
    for (let n = 0; n < 512; n++) {
      const writes = [{ op: "set", key: SHAPES[shape](n, units), value: "host:80", lease }];
      const response = await send("POST", "/kv/txn", { writes });
      await response.arrayBuffer();
      if (response.ok) continue;
      expect(response.headers.get("x-kv-rejected")).toBe("memory");
      break;
    }

    for (const path of [`/kv/leases/${lease}`, ...READS]) {
      // The member may reject or drop these readers.
      const readers = Array.from({ length: READER_COUNT }, () => read(member.clientUrl + path));
      const outcomes = await Promise.allSettled(readers);
      for (const value of [400, 404])
        expect(outcomes, `GET ${path}`).not.toContainEqual({ status: "fulfilled", value });
      const status = await read(`${member.clientUrl}/livez`).catch(String);
      expect(status, `after GET ${path}:\n${member.process.log.slice(-4_000)}`).toBe(200);
    }
    expect((await send("DELETE", `/kv/leases/${lease}`)).status).toBe(200);
    await member.crash();
    await member.start();
    expect(await (await fetch(`${member.clientUrl}/kv/targets/d`)).json()).toEqual([]);
  },
);
