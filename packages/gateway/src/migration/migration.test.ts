import { expect, test } from "vitest";
import { GatewayError } from "../errors.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { TxnRequest } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { Migration } from "./migration.ts";

const REVISION = 7;

function entry(name: string, heldAt: number): Buffer {
  return Buffer.from(JSON.stringify({ name, clientUrls: [`http://${name}:1`], heldAt }));
}

/**
 * Runs a migration with one gateway that acknowledges the hold and a second registry entry that has `lease`.
 */
async function migrateWithEntry(lease: bigint): Promise<void> {
  let pollCount = 0;
  const client = {
    grantLease: async () => {},
    revokeLease: async () => {},
    keepLeaseAlive: async () => true,
    txn: async () => ({ succeeded: true, header: { revision: REVISION } }),
    range: async () => ({
      kvs: [
        { key: Buffer.from("a"), value: entry("a", REVISION), lease: 1n },
        // The entry disappears after the first poll, so that the test does not wait for the timeout.
        ...(pollCount++ === 0 ? [{ key: Buffer.from("b"), value: entry("b", 0), lease }] : []),
      ],
    }),
  } as unknown as EtcdClient;
  await using migration = await Migration.begin(client, new Layout(""));
  await migration.whileHeld(async () => {}, 1);
}

test("waits for running gateways but ignores registry entries without a lease", async () => {
  await expect(migrateWithEntry(0n)).resolves.toBeUndefined();
  await expect(migrateWithEntry(2n)).rejects.toThrow("a gateway exited during the cutover");
});

const REJECTED = new GatewayError("E_MOVE", "rejected");

/**
 * Counts the calls of a migration's work if it fails once with `error` and the keys in `ended` have expired.
 */
async function triesAfter(
  error: Error,
  ended: readonly string[],
  at: "work" | "hold" = "work",
): Promise<number> {
  let [tries, writes] = [0, 0];
  const client = {
    grantLease: async () => {},
    revokeLease: async () => {},
    range: async () => ({ kvs: [] }),
    txn: async ({ compares, changes }: TxnRequest) => {
      if (changes.length > 0 && ++writes === 2 && at === "hold") throw error;
      const isGone = compares.some(({ key }) => ended.includes(Buffer.from(key).toString()));
      return { succeeded: changes.length > 0 || !isGone, header: { revision: REVISION } };
    },
  } as unknown as EtcdClient;
  await using migration = await Migration.begin(client, new Layout(""));
  const work = async (): Promise<void> => {
    if (++tries === 1 && at === "work") throw error;
  };
  await migration.whileHeld(work, 2);
  return tries;
}

test("retries with a new hold if the hold expired, even before its key was written", async () => {
  const noLease = new RpcError(RpcStatus.Unknown, "etcdserver: requested lease not found");

  expect(await triesAfter(REJECTED, [".kvd/hold"])).toBe(2);
  expect(await triesAfter(noLease, [], "hold")).toBe(1);
});

test.each([
  ["the hold is still valid", REJECTED, []],
  ["the migration lock has expired too", REJECTED, [".kvd/hold", ".kvd/move"]],
  ["the switch may have released the hold", new GatewayError("E_ETCD", "no response"), [".kvd/hold"]],
])("rethrows the error if %s", async (_, error, ended) => {
  await expect(triesAfter(error, ended)).rejects.toBe(error);
});
