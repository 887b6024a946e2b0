// A test server that looks like a host that drops all packets.

import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";

/**
 * Listens with a backlog that holds two connections, prints its port, and then prints all data it receives.
 */
const PROGRAM = `
  const server = require("node:net").createServer((socket) => {
    socket.on("data", (data) => console.log(String(data))).on("error", () => {});
  });
  server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => console.log(server.address().port));
`;

/** A stopped server process with a full accept queue, so that new connection attempts hang. */
export class FrozenServer implements AsyncDisposable {
  readonly port: string;
  readonly #process: ChildProcess;
  readonly #sockets: readonly Socket[];

  private constructor(port: string, process: ChildProcess, sockets: readonly Socket[]) {
    this.port = port;
    this.#process = process;
    this.#sockets = sockets;
  }

  static async start(): Promise<FrozenServer> {
    const child = spawn(process.execPath, ["-e", PROGRAM], { stdio: ["ignore", "pipe", "inherit"] });
    child.stdout.setEncoding("utf8");
    const [output] = await once(child.stdout, "data");
    const port = String(output).trim();
    child.kill("SIGSTOP");
    const sockets = [connect(Number(port), "127.0.0.1"), connect(Number(port), "127.0.0.1")];
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    return new FrozenServer(port, child, sockets);
  }

  /** Resumes the process so that it accepts connections. */
  thaw(): void {
    this.#process.kill("SIGCONT");
  }

  /** Resolves with the first data that a client sends. */
  async received(): Promise<string> {
    if (this.#process.stdout === null) throw new Error("stdout is not piped");
    const [text] = await once(this.#process.stdout, "data");
    return String(text);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    this.#process.kill("SIGKILL");
    await once(this.#process, "exit");
  }
}
