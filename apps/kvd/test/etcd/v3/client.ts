// A client for etcd's v3 API, over gRPC and over JSON.

import { Agent, request } from "node:http";
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from "node:http2";
import { createInterface } from "node:readline";
import { decode, encode, fromJson, METHODS, toJson, type Message, type Method } from "./messages.ts";

export type Transport = "gRPC" | "JSON";

const RESPONSE_TIMEOUT_MS = 30_000;

/** A unary or streaming call. Its responses end with `{ status, error }`. */
export class Call {
  readonly #received: Message[] = [];
  #wake = () => {};
  /** Sends a request. A JSON call takes only one. */
  send: (message: Message, isLast?: boolean) => void = () => {};
  cancel = () => {};

  push(message: Message): void {
    this.#received.push(message);
    this.#wake();
  }

  /** Returns the next response, or null after the timeout. */
  async poll(timeoutMs: number): Promise<Message | null> {
    if (this.#received.length === 0) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout((this.#wake = resolve), timeoutMs);
      await promise;
      clearTimeout(timer);
    }
    return this.#received.shift() ?? null;
  }

  async next(): Promise<Message> {
    return (await this.poll(RESPONSE_TIMEOUT_MS)) ?? { status: "no response" };
  }
}

export class Client {
  /** The token of later calls, or "" for none. */
  token = "";
  readonly #url: string;
  readonly #agent = new Agent({ keepAlive: true, timeout: 60_000 });
  #session: ClientHttp2Session | null = null;

  constructor(url: string) {
    this.#url = url;
  }

  open(method: Method, transport: Transport): Call {
    return transport === "gRPC" ? this.#openGrpc(method) : this.#openJson(method);
  }

  /** Returns the response to a single request, or its error. */
  async call(method: Method, message: Message, transport: Transport = "gRPC"): Promise<Message> {
    const call = this.open(method, transport);
    call.send(message, true);
    const first = await call.next();
    return "status" in first ? first : { ...first, end: await call.next() };
  }

  /** Closes the connections. The next call opens a new one. */
  disconnect(): void {
    this.#agent.destroy();
    this.#session?.destroy();
    this.#session = null;
  }

  #openGrpc(method: Method): Call {
    const [service, , requestType, responseType] = METHODS[method];
    const call = new Call();
    // The streams report a connection's error.
    this.#session ??= connect(this.#url, { maxSessionMemory: 256 }).on("error", () => {});
    const headers = { ":method": "POST", "content-type": "application/grpc", te: "trailers" };
    const stream = this.#session.request({
      ...headers,
      ...(this.token && { token: this.token }),
      ":path": `/${service}/${method}`,
    });
    let last: IncomingHttpHeaders = {};
    let pending = Buffer.alloc(0);
    stream.on("response", (received) => (last = received)).on("trailers", (received) => (last = received));
    stream.on("data", (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk]);
      for (let end; pending.length >= 5 && pending.length >= (end = 5 + pending.readUInt32BE(1));) {
        call.push(decode(responseType, pending.subarray(5, end)));
        pending = pending.subarray(end);
      }
    });
    stream.on("error", (error) => call.push({ status: "reset", error: error.message }));
    stream.on("end", () => {
      const error = decodeURIComponent(String(last["grpc-message"] ?? ""));
      call.push({ status: Number(last["grpc-status"]), error });
    });
    call.cancel = () => stream.close(8);
    call.send = (message, isLast) => {
      const frame = Buffer.concat([Buffer.alloc(5), encode(requestType, message)]);
      frame.writeUInt32BE(frame.length - 5, 1);
      if (isLast) stream.end(frame);
      else stream.write(frame);
    };
    return call;
  }

  #openJson(method: Method): Call {
    const [, path, requestType, responseType] = METHODS[method];
    const call = new Call();
    const fail = (error: Error) => call.push({ status: "reset", error: error.message });
    const outgoing = request(
      `${this.#url}/v3/${path}`,
      { method: "POST", agent: this.#agent, headers: this.token ? { authorization: this.token } : {} },
      (response) => {
        const end = { status: response.statusCode, contentType: response.headers["content-type"] };
        const lines = createInterface({ input: response }).on("error", fail);
        lines.on("close", () => call.push(end));
        lines.on("line", (line) => {
          const json = JSON.parse(line);
          // Upstream builds of etcd repeat the message as `error`, and Debian's does not.
          if (end.status !== 200 || "error" in json) call.push({ ...end, error: json.message, ...json });
          else call.push({ ...fromJson(responseType, json.result ?? json), isWrapped: "result" in json });
        });
      },
    ).on("error", fail);
    call.cancel = () => outgoing.destroy();
    call.send = (message) => outgoing.end(JSON.stringify(toJson(requestType, message)));
    return call;
  }
}
