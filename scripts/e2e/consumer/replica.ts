// The README's example is JavaScript and needs three processes, so packages/replica/test runs it. This checks the
// packed package and its types.
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { startReplica } from "@kv/replica";

const probe = createServer().listen(0, "127.0.0.1");
await once(probe, "listening");
const members = { a: `http://127.0.0.1:${(probe.address() as AddressInfo).port}` };
await once(probe.close(), "close");

const machine = { apply: (text: string) => text.length, snapshot: () => new Uint8Array(), restore() {} };
const replica = await startReplica({
  cluster: "test",
  id: "a",
  dir: mkdtempSync("replica-"),
  members,
  machine,
});
const length: number = await replica.propose("four", { timeoutMs: 60_000 });
await replica.stop();
console.log(length, await replica.stopped);
