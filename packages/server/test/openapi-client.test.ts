// Generates a client from the served OpenAPI description with oazapfts, and uses it against a member.

import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { clientHandler } from "../src/http/client-handler.ts";
import { listenKv } from "../../http/src/engine/kv/kv.ts";
import { silentLogger as logger } from "../../http/test/support/silent-logger.ts";
import { startedServer } from "./support/http/started-server.ts";

const MODULES = join(import.meta.dirname, "..", "node_modules");

test("a generated client uses keys, transactions and leases", async () => {
  await using server = await startedServer();
  const handler = clientHandler(server, { logger, now: () => BigInt(Date.now()) * 1_000_000n });
  await using listener = await listenKv(handler, { host: "127.0.0.1", port: 0, tls: null, logger });
  // Inside the package, so that the generated module finds its runtime.
  const directory = await mkdtemp(join(import.meta.dirname, ".generated-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const [description, module] = [join(directory, "openapi.json"), join(directory, "client.ts")];
  await writeFile(description, await (await fetch(`${listener.url}/kv/openapi.json`)).text());
  await promisify(execFile)(join(MODULES, ".bin", "oazapfts"), [description, module]);
  const api = await import(/* @vite-ignore */ module);
  api.defaults.baseUrl = listener.url;

  expect(await api.setKey("dir/a b", { value: "1&2", ttl: 60 })).toMatchObject({ status: 201 });
  expect((await api.getKey("dir", { recursive: true })).data.node.nodes).toMatchObject([
    { key: "/dir/a b", value: "1&2" },
  ]);
  expect(await api.grantLease({ ttl: 60 })).toMatchObject({ status: 409, data: { errorCode: 600 } });
  expect((await api.raiseFeatureLevel({ level: 3 })).data).toEqual({ level: 3 });
  const { id } = (await api.grantLease({ ttl: 60 })).data;
  const txn = {
    checks: [{ key: "/dir/b", exists: false }],
    writes: [{ op: "set", key: "/dir/b", value: "2", lease: id }],
  };
  expect(await api.transact(txn)).toMatchObject({ status: 200 });
  expect(await api.transact(txn)).toMatchObject({ status: 412, data: { failed: { check: 0 } } });
  expect((await api.getLease(id)).data.keys).toEqual(["/dir/b"]);
  expect(await api.revokeLease(id)).toMatchObject({ status: 200 });
  expect(await api.deleteKey("dir/b")).toMatchObject({ status: 404, data: { errorCode: 100 } });
});
