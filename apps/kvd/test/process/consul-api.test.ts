// Sends random read requests to kvd's /v1/kv and to a real Consul that holds the same keys. The responses must be equal,
// except for the values of indexes and the differences that docs/reference/kv-api.md lists.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { getJson } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const TREE_COUNT = 12;
const REQUESTS_PER_TREE = 120;

/** Names that are prefixes of each other, sort on both sides of the slash, or need escaping. None is hidden. */
const names = fc.constantFrom(
  "a",
  "a-",
  "a.b",
  "a0",
  "ab",
  "b",
  "a b",
  "é",
  "\uff5e",
  "😀",
  '"<&>',
  "%2F?",
  "a_",
);
const keys = fc.array(names, { minLength: 1, maxLength: 3 }).map((path) => path.join("/"));
const values = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 9 }), fc.integer({ min: 1, max: 100_000 }));
const trees = fc.array(fc.tuple(keys, values, fc.uint8Array({ minLength: 1 })), {
  minLength: 10,
  maxLength: 40,
  size: "max",
});

const optional = (...choices: string[]): fc.Arbitrary<string> =>
  fc.option(fc.constantFrom(...choices), { nil: "", freq: 2 });
const rare = (...choices: string[]): fc.Arbitrary<string> =>
  fc.oneof({ weight: 7, arbitrary: fc.constant("") }, { weight: 1, arbitrary: fc.constantFrom(...choices) });
const queries = fc
  .tuple(
    optional("recurse", "recurse=", "recurse=false"),
    rare("keys", "keys=").chain((keysFlag) => (keysFlag === "" ? optional("keys") : fc.constant(keysFlag))),
    optional("separator=/", "separator=a", "separator=", "separator=/a", "separator=%C3%A9"),
    rare("raw", "raw=1"),
    rare("stale", "consistent", "stale=&consistent="),
    rare(
      "index=0",
      "index=",
      "index=1&wait=1ms",
      "index=1&wait=0.001s500us",
      "index=x",
      "index=-1",
      "wait=1",
      "wait=1d",
    ),
    rare("dc=dc1", "dc=", "pretty"),
  )
  .map((parameters) => parameters.filter(Boolean).join("&"));

function escaped(key: string): string {
  return key.split("/").map(encodeURIComponent).join("/");
}

async function read(url: string, isRaw: boolean): Promise<object> {
  const response = await fetch(url);
  const { status, headers } = response;
  const bytes = Buffer.from(await response.arrayBuffer());
  if (status === 400) return { status }; // the messages differ
  const meta = {
    status,
    hasIndex: Number(headers.get("x-consul-index")) > 0,
    knownLeader: headers.get("x-consul-knownleader"),
    lastContact: headers.get("x-consul-lastcontact"),
  };
  if (status !== 200 || isRaw) return { ...meta, body: bytes.toString("base64") };
  const body = JSON.parse(bytes.toString(), (name, value) =>
    /^(Create|Modify)Index$/.test(name) ? value > 0 : value,
  );
  return { ...meta, type: headers.get("content-type"), body };
}

test.skipIf(!isInstalled("consul", ["version"]))("responds to random reads as Consul does", async () => {
  const host = nextHost();
  const [http, server, gossip] = await freePorts(host, 3);
  const config = `disable_update_check = true
    ports { http = ${http}, server = ${server}, serf_lan = ${gossip}, serf_wan = -1, dns = -1, grpc = -1 }`;
  await using _ = new ServerProcess(
    ["-dev", "-log-level=err", `-bind=${host}`, `-client=${host}`, `-hcl=${config}`],
    {
      command: ["consul", "agent"],
    },
  );
  await using member = await startSingle(["--consul-api"]);
  const [kvd, consul] = [member.clientUrl, `http://${host}:${http}`];
  await until("Consul", () => getJson(`${consul}/v1/catalog/nodes?consistent`));
  const seed = fc.readConfigureGlobal().seed ?? 0;
  const statuses = new Set<unknown>();

  for (const [round, tree] of (await fc.sample(trees, { numRuns: TREE_COUNT })).entries()) {
    const written: string[] = [];
    for (const [key, sizeBytes, pattern] of tree) {
      const put = { method: "PUT", body: Buffer.alloc(sizeBytes, pattern) };
      // A tree has no `a` alongside `a/b`.
      if (!(await fetch(`${kvd}/kv/raw/${escaped(key)}`, put)).ok) continue;
      expect(await (await fetch(`${consul}/v1/kv/${escaped(key)}`, put)).json()).toBe(true);
      written.push(key);
    }
    const prefixes = fc
      .tuple(fc.constantFrom(...written), fc.nat(8))
      .map(([key, length]) => Array.from(key).slice(0, length).join(""));
    const paths = fc.oneof(
      prefixes,
      prefixes,
      keys,
      keys.map((key) => `${key}/`),
    );
    for (const [path, query] of await fc.sample(fc.tuple(paths, queries), {
      numRuns: REQUESTS_PER_TREE,
      seed: seed + round,
    })) {
      const target = `/v1/kv/${escaped(path)}?${query}`;
      const isRaw = query.includes("raw") && !/recurse|keys/.test(query);
      const [actual, expected] = await Promise.all([read(kvd + target, isRaw), read(consul + target, isRaw)]);
      expect(actual, `${target} on ${JSON.stringify(written)}`).toEqual(expected);
      statuses.add(Reflect.get(actual, "status"));
    }
    // This leaves empty directories in kvd, which must not show in the next round.
    for (const key of written)
      for (const url of [`${kvd}/kv/raw/`, `${consul}/v1/kv/`])
        await (await fetch(url + escaped(key), { method: "DELETE" })).arrayBuffer();
  }
  expect(statuses).toEqual(new Set([200, 400, 404]));
});
