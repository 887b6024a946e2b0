// Checks the packed client's transport on the runtime that runs this file, such as Bun or the oldest Node.
//
//   RUNTIME client-runtime.mjs CERT KEY    CERT is self-signed for 127.0.0.1

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createServer as createTlsServer } from "node:https";
import process from "node:process";
import { Client } from "@kv/client";

const [cert, key] = process.argv.slice(2).map((file) => readFileSync(file));
const EVENT = JSON.stringify({
  action: "set",
  node: { key: "/a", value: "é", modifiedIndex: 7, createdIndex: 7 },
});
let cutCount = 0;

function respond(request, response) {
  request.resume().on("end", () => {
    if (request.url !== "/v2/keys/cut") response.writeHead(200, { "x-etcd-index": "7" }).end(EVENT);
    else {
      cutCount++;
      request.socket.destroy();
    }
  });
}

async function listen(server, scheme) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `${scheme}://127.0.0.1:${server.address().port}`;
}

const plain = await listen(createServer(respond), "http");
const secure = await listen(createTlsServer({ cert, key, ca: cert, requestCert: true }, respond), "https");
const stopped = createServer();
const refusing = await listen(stopped, "http");
await once(stopped.close(), "close");

// A write fails over if the connection is refused, but is not resent if a reused connection breaks.
const client = new Client({ endpoints: [refusing, plain], endpointOrder: "given", probeAfterMs: 0 });
assert.equal((await client.keys.set("/a", "é")).etcdIndex, 7);
assert.equal((await client.watch("/a", { from: 7 }).next()).value.node.value, "é");
await assert.rejects(client.keys.set("/cut", "v"), { code: "E_CONNECTION", outcomeUnknown: true });
assert.equal(cutCount, 1);

const get = (tls) => new Client({ endpoints: [secure], tls, rounds: 1 }).keys.get("/a");
assert.equal((await get({ ca: cert, cert, key })).node.value, "é");
await assert.rejects(get({ cert, key }), { code: "E_TLS" });
await assert.rejects(get({ ca: cert }));
process.exit(0);
