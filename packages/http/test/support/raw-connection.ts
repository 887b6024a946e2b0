// A raw client connection for byte-exact tests.

import { connect, type Socket } from "node:net";
import { connect as connectSecurely, TLSSocket } from "node:tls";
import { TEST_CERTIFICATE } from "./test-certificate.ts";

/** A socket that accumulates its input as a latin1 string. */
export class RawConnection implements AsyncDisposable {
  readonly #socket: Socket;
  #received = "";
  #isEnded = false;
  #onChange: (() => void) | null = null;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.setEncoding("latin1");
    socket.on("data", (text: string) => {
      this.#received += text;
      this.#onChange?.();
    });
    socket.on("close", () => {
      this.#isEnded = true;
      this.#onChange?.();
    });
    socket.on("error", () => undefined); // a reset is treated as a close
  }

  static open(url: string): Promise<RawConnection> {
    const { hostname: host, port: text, protocol } = new URL(url);
    const port = Number(text);
    return new Promise((resolve, reject) => {
      const onOpen = (): void => resolve(new RawConnection(socket));
      const socket: Socket =
        protocol === "https:"
          ? connectSecurely({ host, port, ca: TEST_CERTIFICATE }, onOpen)
          : connect({ host, port }, onOpen);
      socket.once("error", reject);
    });
  }

  get received(): string {
    return this.#received;
  }

  send(text: string): void {
    this.#socket.write(text, "latin1");
  }

  /** Waits until the input contains `text`, and returns it. */
  until(text: string): Promise<string> {
    return this.enough((received) => received.includes(text));
  }

  /** Waits until `isEnough` holds or the connection closes, and returns the input. */
  async enough(isEnough: (received: string) => boolean): Promise<string> {
    while (!isEnough(this.#received) && !this.#isEnded)
      await new Promise<void>((resolve) => (this.#onChange = resolve));
    return this.#received;
  }

  /** Waits until the connection closes, and returns the input. */
  untilClosed(): Promise<string> {
    return this.enough(() => false);
  }

  /** Half-closes the connection. */
  endHalf(): void {
    this.#socket.end();
  }

  /** Resets the connection. With TLS, closes without close_notify. */
  reset(): void {
    if (this.#socket instanceof TLSSocket) this.#socket.destroy();
    else this.#socket.resetAndDestroy();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** Destroys the socket. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#socket.destroy();
    await this.untilClosed();
  }
}
