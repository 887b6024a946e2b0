// Allocates loopback ports for processes that tests start. Binding port 0 and closing it is racy: the kernel
// can reuse the port before the process listens, which affects about one 3-member cluster in a thousand. This
// file is plain JavaScript for Node >= 18.

import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

const HOST = "127.0.0.1";

/** The range is below the ephemeral ports and avoids the ports used in the recordings. */
const FIRST = 26_000;
const COUNT = 4_000;

/** Returns an unused TCP port, reserved against other callers on this machine until this process exits. */
export async function freePort() {
  const start = randomInt(COUNT);
  for (let i = 0; i < COUNT; i++) {
    const port = FIRST + ((start + i) % COUNT);
    // The UDP port with the same number acts as a lock. The kernel releases it even if the process crashes.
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
