import { expect, test } from "vitest";
import { GatewayError } from "../errors.ts";
import type { EtcdClient } from "../etcd/client.ts";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { TxnRequest } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { Move } from "./move.ts";

const REVISION = 7;

function entry(name: string, heldAt: number): Buffer {
  return Buffer.from(JSON.stringify({ name, clientUrls: [`http://${name}:1`], heldAt }));
}

/** A move among gateways of which one holds requests, and one has another entry with this lease. */
async function moveBeside(lease: bigint): Promise<void> {
  let looks = 0;
  const client = {
    grantLease: async () => {},
    revokeLease: async () => {},
    keepLeaseAlive: async () => true,
    txn: async () => ({ succeeded: true, header: { revision: REVISION } }),
    range: async () => ({
      kvs: [
        { key: Buffer.from("a"), value: entry("a", REVISION), lease: 1n },
        // One that runs ends after the first look, so that nobody waits for it here.
        ...(looks++ === 0 ? [{ key: Buffer.from("b"), value: entry("b", 0), lease }] : []),
      ],
    }),
  } as unknown as EtcdClient;
  await using move = await Move.begin(client, new Layout(""));
  await move.whileHeld(async () => {}, 1);
}

test("a move waits for gateways that run, and not for copies of their entries, which never end", async () => {
  await expect(moveBeside(0n)).resolves.toBeUndefined();
  await expect(moveBeside(2n)).rejects.toThrow("a gateway has ended just now");
});

const REFUSED = new GatewayError("E_MOVE", "refused");

/** How often the work of a move is begun that fails once with `error`; by then the keys `ended` are gone. */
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
  await using move = await Move.begin(client, new Layout(""));
  const work = async (): Promise<void> => {
    if (++tries === 1 && at === "work") throw error;
  };
  await move.whileHeld(work, 2);
  return tries;
}

test("a hold that has ended is taken anew, also before its key was written", async () => {
  const noLease = new RpcError(RpcStatus.Unknown, "etcdserver: requested lease not found");

  expect(await triesAfter(REFUSED, [".kvd/hold"])).toBe(2);
  expect(await triesAfter(noLease, [], "hold")).toBe(1);
});

test.each([
  ["the hold stands", REFUSED, []],
  ["the move has ended as well", REFUSED, [".kvd/hold", ".kvd/move"]],
  ["the switch may have ended it", new GatewayError("E_ETCD", "no answer"), [".kvd/hold"]],
])("but a failure is told as it is when %s", async (_, error, ended) => {
  await expect(triesAfter(error, ended)).rejects.toBe(error);
});
