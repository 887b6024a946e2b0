// Ports of 127.0.0.1 for programs that tests start. One that the kernel has chosen and got back may be given out again before the
// program listens: about one cluster of three in a thousand gets the same port twice. Plain JavaScript for Node >= 18.

import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

const HOST = "127.0.0.1";

/** Below those that kernels choose from, and apart from the ports of the recordings. */
const FIRST = 26_000;
const COUNT = 4_000;

/** A TCP port that nobody listens on, and that no other caller on this machine gets while this process lives. */
export async function freePort() {
  const start = randomInt(COUNT);
  for (let i = 0; i < COUNT; i++) {
    const port = FIRST + ((start + i) % COUNT);
    // The UDP port of the same number is the claim: the kernel frees it with the process, however that ends.
    const claim = createSocket("udp4").bind(port, HOST).unref();
    if ((await listens(claim)) && (await isVacant(port))) return port;
    claim.close();
  }
  throw new Error(`all ${COUNT} ports from ${FIRST} on are taken`);
}

async function isVacant(port) {
  const probe = createServer().listen(port, HOST);
  if (!(await listens(probe))) return false;
  await once(probe.close(), "close");
  return true;
}

async function listens(socket) {
  try {
    await once(socket, "listening");
    return true;
  } catch (error) {
    if (error.code === "EADDRINUSE") return false;
    throw error;
  }
}
