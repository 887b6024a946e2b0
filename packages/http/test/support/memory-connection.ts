// In-memory connections for tests that need very many. The listener's server receives one end of a duplex
// pair as if it were an accepted socket.

import { Server } from "node:net";
import { duplexPair, type Duplex } from "node:stream";
import { vi } from "vitest";
import type { Engine, Listener, ListenOptions } from "../../src/engine/engine.ts";

/** Opens a listener and also returns its underlying `net.Server`. */
export async function openWithServer(
  listen: Engine,
  handler: Parameters<Engine>[0],
  options: ListenOptions,
): Promise<{ readonly listener: Listener; readonly server: Server }> {
  const listening = vi.spyOn(Server.prototype, "listen");
  const listener = await listen(handler, options);
  const server: unknown = listening.mock.contexts[0];
  listening.mockRestore();
  if (!(server instanceof Server)) throw new Error("the engine does not listen with a server of node:net");
  return { listener, server };
}

/** Sends each portion in its own event-loop iteration, half-closes, and resolves with all output. */
export async function exchange(server: Server, portions: readonly string[]): Promise<string> {
  const [client, accepted] = duplexPair();
  const answered = untilEnd(client);
  server.emit("connection", accepted);
  for (const portion of portions) {
    client.write(portion, "latin1");
    await new Promise((resolve) => setImmediate(resolve));
  }
  client.end();
  return answered;
}

function untilEnd(client: Duplex): Promise<string> {
  let received = "";
  client.setEncoding("latin1");
  client.on("data", (text: string) => {
    received += text;
  });
  client.on("error", () => undefined); // treated as a normal close
  return new Promise((resolve) => {
    client.once("end", () => resolve(received));
    client.once("close", () => resolve(received));
  });
}
