// The mix of writes on @kv/client, with default options. ../mix.ts describes it.

import { readFileSync } from "node:fs";
import { Client, EtcdError, EtcdErrorCode } from "@kv/client";
import { runRounds } from "../mix-rounds.ts";

const CONFLICTS: readonly (number | null)[] = [
  EtcdErrorCode.KeyExists,
  EtcdErrorCode.CompareFailed,
  EtcdErrorCode.KeyNotFound,
];

await runRounds(({ endpoints, ca, cert, key, user, passwordFile }) => {
  const client = new Client({
    endpoints,
    tls: { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) },
    credentials: { username: user, password: readFileSync(passwordFile, "utf8") },
  });
  const { keys } = client;
  return {
    set: (round) => keys.set(`${round}-set`, "set").then(() => true),
    create: (round) => isApplied(keys.create(`${round}-swap`, "created")),
    swap: (round) => isApplied(keys.compareAndSwap(`${round}-swap`, "swapped", { prevValue: "created" })),
    async txn(round) {
      const { ok } = await client.txn().set(`${round}-txn`, "txn").set(`${round}-delete`, "txn").commit();
      return ok;
    },
    delete: (round) => isApplied(keys.delete(`${round}-delete`)),
  };
});

async function isApplied(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof EtcdError && CONFLICTS.includes(error.errorCode)) return false;
    throw error;
  }
}
