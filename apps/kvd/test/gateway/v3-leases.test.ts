// Tests that a gateway shows and treats the lease of a v3 client as a member does its own, on a real etcd 3.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Client } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { callV3, startEtcd } from "../../../../testing/harness/gateway.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { startInProcessGateway } from "../in-process-gateway.ts";

const KEYS = ["/random/a", "/random/b", "/random/c/d"];
const steps = fc.record({
  op: fc.constantFrom("attach", "attach", "attach", "keep", "set", "ttl", "update", "delete"),
  key: fc.constantFrom(...KEYS),
  lease: fc.constantFrom(0, 1, 2),
});

const decimal = (id: string): string => String(BigInt.asIntN(64, BigInt(`0x${id}`)));

/** A client, its leases, and how their holder attaches a key. */
interface Side {
  readonly client: Client;
  readonly leases: readonly string[];
  attach(key: string, value: string, lease: string): Promise<unknown>;
}

async function execute(
  side: Side,
  { op, key, lease }: { op: string; key: string; lease: number },
): Promise<unknown> {
  const { client, leases } = side;
  if (op === "attach") return side.attach(key, op, leases[lease]!);
  const [node = null] = await client.keys.getMany([key]);
  if (op === "delete") return client.txn().delete(key).commit();
  if (op === "keep") return client.keys.set(key, op, { lease: node?.lease });
  return client.keys.set(key, op, {
    ttl: op === "ttl" ? 600 : null,
    prevExist: op === "update" ? node !== null : undefined,
  });
}

/** Returns the nodes of a listing, a transaction's reads and the events since `from`, unless that is 0. Leases become positions. */
async function viewOf({ client, leases }: Omit<Side, "attach">, from: number): Promise<unknown[]> {
  const shapeOf = (
    node: { key: string; value: string | null; ttl: number | null; lease?: string | undefined } | null,
  ): unknown => node && [node.key, node.value, node.ttl !== null, node.lease && leases.indexOf(node.lease)];
  const view = (await client.keys.getMany(KEYS)).map(shapeOf);
  for await (const node of client.keys.list("/random", { recursive: true }))
    if (!node.dir) view.push(shapeOf(node));
  if (from === 0) return view;
  for await (const event of client.watch("/random", { recursive: true, from })) {
    if (event.type !== "event" || event.node.key === "/random/end") break;
    view.push([event.action, shapeOf(event.node), shapeOf(event.prevNode)]);
  }
  return view;
}

describe.runIf(isInstalled("etcd", ["--version"]))("the lease of a v3 client", () => {
  const stack = new AsyncDisposableStack();
  let etcd: Member;
  let client: Client;
  let clientUrl = "";

  async function connect(): Promise<Client> {
    const { baseUrl } = stack.adopt(await startInProcessGateway([etcd.clientUrl]), ({ stop }) => stop());
    return stack.use(new Client({ endpoints: [baseUrl], consistency: "linearizable" }));
  }

  beforeAll(async () => {
    etcd = stack.use((await startEtcd())[0]!);
    client = await connect();
    clientUrl = client.endpoints[0]!;
  });
  afterAll(() => stack.disposeAsync());

  const attach = (key: string, value: string, lease: string): Promise<unknown> =>
    callV3(etcd, "kv/put", { key: btoa(key), value: btoa(value), lease: decimal(lease) });
  const revoke = (id: string): Promise<unknown> => callV3(etcd, "lease/revoke", { ID: decimal(id) });
  const valuesOf = async (...keys: string[]): Promise<unknown[]> =>
    (await client.keys.getMany(keys)).map((node) => node?.value);
  const show = async (lease: string): Promise<unknown> =>
    (await fetch(`${clientUrl}/kv/leases/${lease}`)).json();
  const run = (...args: string[]): Promise<string> => kvctl([{ clientUrl }], "--no-sync", ...args);

  async function grant(id: string): Promise<string> {
    await callV3(etcd, "lease/grant", { ID: decimal(id), TTL: 600 });
    return id;
  }

  test("appears in reads, listings and events as on a member, also after a restart", async () => {
    await using server = await startTestServer();
    const held = await Promise.all([0, 1, 2].map(() => server.client.lease({ ttl: 600 })));
    const member: Side = {
      client: server.client,
      leases: held.map(({ id }) => id),
      attach: (key, value, lease) => server.client.keys.set(key, value, { lease }),
    };
    const leases = await Promise.all(["0000000000000001", "694d7a1b2c3d4e05", "fffffffffffffffe"].map(grant));
    const gateway = { client, leases, attach };
    const sequence = [
      ...(await fc.sample(steps, { numRuns: 100 })),
      { op: "attach", key: KEYS[0]!, lease: 1 },
    ];
    const froms: number[] = [];
    for (const side of [member, gateway]) {
      froms.push((await side.client.keys.mkdir("/random")).etcdIndex + 1);
      for (const step of sequence) await execute(side, step);
      await side.client.keys.set("/random/end", "");
    }
    const expected = await viewOf(member, froms[0]!);

    expect(await viewOf(gateway, froms[1]!)).toEqual(expected);
    expect(await viewOf({ client: await connect(), leases }, froms[1]!)).toEqual(expected);
    // Without history, the leases must come from the loaded keys.
    const { header } = await callV3(etcd, "kv/range", { key: btoa("/") });
    await callV3(etcd, "kv/compaction", { revision: Reflect.get(Object(header), "revision") });
    expect(await viewOf({ client: await connect(), leases }, 0)).toEqual(await viewOf(member, 0));
    await Promise.all(held.map((lease) => lease.revoke()));
  });

  test("keeps its keys out of rollback and apply --prune", async () => {
    const [ended, live] = [await grant("00000000000000a1"), await grant("00000000000000a2")];
    await attach("/app/leader", "old", ended);
    const { etcdIndex } = await client.keys.set("/app/color", "green");
    await client.keys.set("/app/color", "red");
    await revoke(ended);
    await attach("/app/worker", "alive", live);
    const file = join(etcd.dir, "app.json");
    await writeFile(file, '{"size":"1"}');

    await run("rollback", "/app", "--to", String(etcdIndex));
    expect(await valuesOf("/app/color", "/app/leader", "/app/worker")).toEqual(["green", undefined, "alive"]);
    await run("apply", "/app", "--file", file, "--prune");
    expect(await valuesOf("/app/color", "/app/size", "/app/worker")).toEqual([undefined, "1", "alive"]);
  });

  test("has a remaining time for exports, unless none of its keys belongs to the gateway", async () => {
    const [id, other] = [await grant("00000000000000b1"), await grant("00000000000000b2")];
    await attach("/exported/a", "1", id);
    await attach("outside", "1", other);

    expect(await show(id)).toEqual({ id, ttl: 600, remaining: expect.any(Number), keys: ["/exported/a"] });
    expect(await run("export", "/exported")).toMatch(/"ttl":[4-6]\d\d\b/);
    for (const lease of [other, "invalid"]) expect(await show(lease)).toMatchObject({ errorCode: 601 });
  });

  test("can be kept by a write, but not given to another key", async () => {
    const lease = await grant("00000000000000c1");
    await attach("/kept/a", "1", lease);
    await client.keys.set("/kept/b", "1");

    await client.keys.set("/kept/a", "2", { lease });
    expect((await fetch(`${clientUrl}/kv/raw/kept/a?lease=${lease}`, { method: "PUT", body: "3" })).ok).toBe(
      true,
    );
    for (const txn of [
      client.txn().set("/kept/b", "2", { lease }),
      client.txn().append("/kept", "2", { lease }),
    ])
      await expect(txn.commit()).rejects.toMatchObject({ errorCode: 605 });

    expect(await valuesOf("/kept/a", "/kept/b")).toEqual(["3", "1"]);
    await revoke(lease);
    expect(await valuesOf("/kept/a", "/kept/b")).toEqual([undefined, "1"]);
  });
});
