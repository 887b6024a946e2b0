// Opens more connections than the file descriptor limit allows. The member must reserve enough descriptors
// for itself.

import { connect } from "node:net";
import type { Socket } from "node:net";
import { Client } from "undici";
import { expect, test } from "vitest";
import { getJson } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import { serverCommand } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const LIMIT = 200;
const WAIT = "GET /v2/keys/w?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n";

/** Opens `count` long polls. The server may close some of them. */
async function flood(url: string, count: number): Promise<readonly Socket[]> {
  const { hostname, port } = new URL(url);
  return Promise.all(
    Array.from({ length: count }, async () => {
      const socket = connect(Number(port), hostname);
      socket.on("error", () => undefined); // rejections are expected
      await new Promise((resolve) => socket.once("connect", resolve).once("close", resolve));
      socket.write(WAIT);
      return socket;
    }),
  );
}

test.each(["kv", "node"])(
  "engine %s: connection floods on both ports block neither writes nor snapshots",
  async (engine) => {
    const limited = ["bash", "-c", `ulimit -n ${LIMIT}; exec "$@"`, "bash", ...serverCommand()] as const;
    await using server = await newMember("single", limited);
    await server.start([...initialCluster([server]), "--snapshot-count=15", `--http-engine=${engine}`]);
    const writer = new Client(server.clientUrl);
    const write = async (value: number): Promise<number> => {
      const response = await writer.request({ method: "PUT", path: `/v2/keys/k?value=${value}` });
      await response.body.dump();
      return response.statusCode;
    };
    expect(await write(0)).toBe(201);

    const sockets = [...(await flood(server.clientUrl, LIMIT)), ...(await flood(server.peerUrl, LIMIT))];
    try {
      for (let value = 1; value <= 40; value++) expect(await write(value)).toBe(200);
      await server.process.logged(/saved snapshot/);
    } finally {
      for (const socket of sockets) socket.destroy();
      await writer.destroy();
    }

    // New clients are served as soon as the flood disconnects.
    const health = () => getJson<unknown>(`${server.clientUrl}/health`).catch(() => null);
    expect(await until("a response", health)).toStrictEqual({ health: "true" });
  },
);
