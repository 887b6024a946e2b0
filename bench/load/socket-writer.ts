// Sends v2 PUTs over bare sockets. An HTTP library's own CPU time and GC pauses would show in the tail latency.

import { connect, type Socket } from "node:net";

interface Write extends PromiseWithResolvers<void> {
  readonly request: string;
}

/** Spreads writes over a fixed number of connections, and queues them if all are busy. */
export class SocketWriter implements Disposable {
  readonly #idle: Socket[];
  readonly #inFlight = new Map<Socket, Write>();
  readonly #queued: Write[] = [];
  #failure: Error | null = null;

  constructor(url: string, connections: number) {
    this.#idle = Array.from({ length: connections }, () => this.#connect(new URL(url)));
  }

  /** Sends `value` without form encoding. @throws {Error} unless the write is acknowledged. */
  put(key: string, value: string): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const body = `value=${value}`;
    const headers = `Host: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: ${body.length}`;
    const request = `PUT /v2/keys${key} HTTP/1.1\r\n${headers}\r\n\r\n${body}`;
    const write = { request, ...Promise.withResolvers<void>() };
    this.#queued.push(write);
    this.#sendNext();
    return write.promise;
  }

  [Symbol.dispose](): void {
    for (const socket of [...this.#idle, ...this.#inFlight.keys()]) socket.destroy();
  }

  #connect({ hostname, port }: URL): Socket {
    const socket = connect({ host: hostname, port: Number(port), noDelay: true });
    let response = "";
    socket.on("error", (error) => this.#fail(error));
    socket.on("close", () => this.#fail(new Error("the server closed a connection")));
    socket.on("data", (chunk) => {
      response += chunk.toString("latin1");
      if (!response.startsWith("HTTP/1.1 20")) return this.#fail(new Error(`a write failed: ${response}`));
      if (!response.endsWith("}\n")) return; // the body is one line of JSON
      response = "";
      this.#inFlight.get(socket)?.resolve();
      this.#inFlight.delete(socket);
      this.#idle.push(socket);
      this.#sendNext();
    });
    return socket;
  }

  #sendNext(): void {
    if (this.#idle.length === 0 || this.#queued.length === 0) return;
    const socket = this.#idle.shift()!;
    const write = this.#queued.shift()!;
    this.#inFlight.set(socket, write);
    socket.write(write.request, "latin1");
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    for (const write of [...this.#inFlight.values(), ...this.#queued]) write.reject(this.#failure);
  }
}
