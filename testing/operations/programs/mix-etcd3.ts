// The mix of writes on npm's etcd3, with default options. ../mix.ts describes it.

import { readFileSync } from "node:fs";
import { Etcd3 } from "etcd3";
import { allowIpServerNames } from "../../harness/grpc-js-tls.ts";
import { runRounds } from "../mix-rounds.ts";

allowIpServerNames();

await runRounds(({ endpoints, ca, cert, key, user, passwordFile }) => {
  const client = new Etcd3({
    hosts: [...endpoints],
    credentials: {
      rootCertificate: readFileSync(ca),
      certChain: readFileSync(cert),
      privateKey: readFileSync(key),
    },
    auth: { username: user, password: readFileSync(passwordFile, "utf8") },
    grpcOptions: { "grpc.enable_http_proxy": 0 },
  });
  return {
    async set(round) {
      await client.put(`${round}-set`).value("set");
      return true;
    },
    async create(round) {
      const put = client.put(`${round}-swap`).value("created");
      return (await client.if(`${round}-swap`, "Create", "==", 0).then(put).commit()).succeeded;
    },
    async swap(round) {
      const put = client.put(`${round}-swap`).value("swapped");
      return (await client.if(`${round}-swap`, "Value", "==", "created").then(put).commit()).succeeded;
    },
    async txn(round) {
      const puts = [`${round}-txn`, `${round}-delete`].map((name) => client.put(name).value("txn").op());
      return (await client.kv.txn({ success: await Promise.all(puts) })).succeeded;
    },
    async delete(round) {
      return (await client.delete().key(`${round}-delete`)).deleted === "1";
    },
  };
});
