// Tests transactions that write through `kvd --gateway`, against a real etcd 3 and compared with a member.

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { Client, EtcdError, lock, type Node, type Txn } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";

const keys = fc
  .array(fc.constantFrom("a", "b", "a-"), { minLength: 1, maxLength: 3 })
  .map((names) => `/random/${names.join("/")}`);
const values = fc.constantFrom("", "x");
const operations = fc.record({
  op: fc.constantFrom(
    "set",
    "set",
    "set",
    "expiring",
    "append",
    "delete",
    "clear",
    "replace",
    "get",
    "exists",
    "equals",
  ),
  key: keys,
  value: values,
});

function add(txn: Txn, { op, key, value }: { op: string; key: string; value: string }): Txn {
  if (op === "set" || op === "append") return txn[op](key, value);
  if (op === "expiring") return txn.set(key, value, { ttl: 3_600 });
  if (op === "delete" || op === "clear") return txn.delete(key, { recursive: op === "clear" });
  if (op === "replace")
    return txn.delete(key, { recursive: true }).set(value === "" ? key : `${key}/a/b`, value);
  return op === "get"
    ? txn.get(key)
    : txn.check(op === "exists" ? { key, exists: value === "" } : { key, value });
}

const unnumbered = (key: string): string => key.replace(/\d{20}/, "N");
const shapeOf = (node: Node | null): unknown =>
  node && [unnumbered(node.key), node.value, node.dir, node.ttl !== null];

async function treeOf(client: Client, directory = "/random"): Promise<unknown[]> {
  const shapes: unknown[] = [];
  for await (const node of client.keys.list(directory, { recursive: true })) shapes.push(shapeOf(node));
  return shapes;
}

/** Commits a transaction and returns its outcome without indexes. */
async function outcomeOf(txn: Txn): Promise<unknown> {
  try {
    const { failedCheck, reads, writes } = await txn.commit();
    return [
      failedCheck,
      reads.map(shapeOf),
      writes.map(({ key, modifiedIndex }) => [unnumbered(key), modifiedIndex === null]),
    ];
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    return [error.errorCode, error.etcdCause];
  }
}

async function eventsOf(client: Client, from: number): Promise<string[]> {
  const events: string[] = [];
  await client.keys.set("/random/end", "");
  for await (const event of client.watch("/random", { recursive: true, from })) {
    if (event.type !== "event" || event.node.key === "/random/end") break;
    events.push(`${event.action} ${unnumbered(event.node.key)}`);
  }
  return events;
}

describe.runIf(isInstalled("etcd", ["--version"]))(
  "transactions through gateways",
  { timeout: 120_000 },
  () => {
    const stack = new AsyncDisposableStack();
    let etcdUrl = "";
    let auditLog = "";
    let one: Client;
    let other: Client;

    async function connect(...flags: string[]): Promise<Client> {
      const { clientUrl } = await stack.use(await TestGateway.at([etcdUrl], flags)).start();
      return stack.use(new Client({ endpoints: [clientUrl], consistency: "linearizable" }));
    }

    beforeAll(async () => {
      const etcd = stack.use((await startEtcd())[0]!);
      [etcdUrl, auditLog] = [etcd.clientUrl, join(etcd.dir, "audit.log")];
      [one, other] = await Promise.all([connect("--consul-api", `--audit-log=${auditLog}`), connect()]);
    }, 120_000);
    afterAll(() => stack.disposeAsync());

    test("random transactions have a member's outcomes, keys and events", async () => {
      await using member = await startTestServer();
      const memberFrom = (await member.client.keys.mkdir("/random")).etcdIndex + 1;
      const from = (await one.keys.mkdir("/random")).etcdIndex + 1;

      const lists = await fc.sample(fc.array(operations, { minLength: 1, maxLength: 4 }), { numRuns: 400 });
      for (const [position, list] of lists.entries()) {
        const gateway = position % 2 === 0 ? one : other;
        const expected = await outcomeOf(list.reduce(add, member.client.txn()));
        expect([list, await outcomeOf(list.reduce(add, gateway.txn()))]).toEqual([list, expected]);
      }

      expect(await eventsOf(other, from)).toEqual(await eventsOf(member.client, memberFrom));
      for (const gateway of [one, other, await connect()])
        expect(await treeOf(gateway)).toEqual(await treeOf(member.client));
    });

    test("one of two large transactions creates the keys, and one beyond etcd's limit writes nothing", async () => {
      await one.keys.mkdir("/large");
      const names = Array.from({ length: 120 }, (_, i) => `/large/${i}`);
      const create = async (client: Client): Promise<boolean> =>
        (
          await names
            .reduce((txn, key) => txn.check({ key, exists: false }).set(key, "v"), client.txn())
            .commit()
        ).ok;

      expect((await Promise.all([create(one), create(other)])).filter(Boolean)).toHaveLength(1);

      await expect(names.reduce((txn, key) => txn.delete(key), one.txn()).commit()).rejects.toMatchObject({
        errorCode: 602,
        etcdCause: expect.stringContaining("--max-txn-ops"),
        outcomeUnknown: false,
      });
      expect(await other.keys.getMany(names)).not.toContain(null);
    });

    test("several appends keep their order before a later POST", async () => {
      await one.txn().append("/queue", "1").append("/queue", "2").append("/queue", "3").commit();
      await other.keys.createInOrder("/queue", "4");

      expect(await treeOf(one, "/queue")).toEqual(
        ["1", "2", "3", "4"].map((value) => ["/queue/N", value, false, false]),
      );
    });

    test("a fenced write fails after the lock is released, and the audit log and Consul's API show the other", async () => {
      const held = await lock(other, "/lock", { ttl: 60 });
      const { check } = held;
      expect((await one.txn().check(check).set("/fenced", "first").commit()).ok).toBe(true);
      await held[Symbol.asyncDispose]();
      expect((await one.txn().check(check).set("/fenced", "late").commit()).ok).toBe(false);

      expect(await (await fetch(`${one.endpoints[0]}/v1/kv/fenced?raw`)).text()).toBe("first");
      await expect
        .poll(() => readFile(auditLog, "utf8"), { timeout: 30_000 })
        .toMatch(/"keys":\["\/fenced"\].*"outcome":"ok"/);
    });
  },
);
