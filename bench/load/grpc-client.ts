// A low-overhead client for small unary calls to etcd's gRPC KV service.
//
// It writes HTTP/2 frames itself, because node:http2 used as much CPU per call as etcd 3.4 in `pnpm bench` and
// limited the result. h2load sends one fixed body, so it would reach only one key.

import { connect, type Socket } from "node:net";
import process from "node:process";
import { connect as connectTls } from "node:tls";
import { Writer } from "../../packages/server/src/entries/v3/wire.ts";
import { encodeFrame, encodeHeaders, FLAG, frameDecoder, PREFACE, TYPE, type Frame } from "./http2-frames.ts";

/** Raises the receive window by about 2 GB, which is more than a connection receives in a sample. */
const WINDOW_INCREMENT = Buffer.from([0x7f, 0, 0, 0]);

/** Sets the receive window of each stream to 16 MiB. */
const SETTINGS = Buffer.from([0, 4, 1, 0, 0, 0]);

interface Pending {
  readonly resolve: (sizeBytes: number) => void;
  readonly reject: (error: Error) => void;
  sizeBytes: number;
}

/** An encoded request. */
export interface Call {
  readonly path: string;
  readonly frame: Buffer;
}

/** Encodes a PutRequest. */
export function putCall(key: string, value: string | Buffer, lease: number = 0): Call {
  const frame = new Writer().bytes(1, Buffer.from(key)).bytes(2, Buffer.from(value)).number(3, lease).frame();
  return { path: "/etcdserverpb.KV/Put", frame };
}

/** Encodes a RangeRequest for one key. A serializable read is local; any other read is linearizable. */
export function rangeCall(key: string, isSerializable: boolean): Call {
  const frame = new Writer().bytes(1, Buffer.from(key)).flag(7, isSerializable).frame();
  return { path: "/etcdserverpb.KV/Range", frame };
}

/** Encodes a linearizable RangeRequest for the first `limit` keys from `key` up to `end`. */
export function pageCall(key: string, end: string, limit: number): Call {
  return {
    path: "/etcdserverpb.KV/Range",
    frame: new Writer().text(1, key).text(2, end).number(3, limit).frame(),
  };
}

/** Encodes a TxnRequest that puts one value into each key. */
export function putsCall(keys: readonly string[], value: Uint8Array): Call {
  const txn = new Writer();
  for (const key of keys) txn.message(2, () => txn.message(2, () => txn.text(1, key).bytes(2, value)));
  return { path: "/etcdserverpb.KV/Txn", frame: txn.frame() };
}

/** Encodes a CompactionRequest that waits until the old revisions are deleted. */
export function compactCall(revision: number): Call {
  return { path: "/etcdserverpb.KV/Compact", frame: new Writer().number(1, revision).flag(2, true).frame() };
}

/**
 * One HTTP/2 connection. Like wrk, it does not verify the server's certificate. It ignores the server's
 * flow-control window, so it suits only small requests.
 */
export class GrpcClient implements AsyncDisposable {
  readonly #url: URL;
  readonly #socket: Socket;
  readonly #pending = new Map<number, Pending>();
  #nextStreamId = 1;
  #lastHeaders: { readonly path: string; readonly repeat: Buffer } | null = null;

  constructor(url: string) {
    this.#url = new URL(url);
    const address = { host: this.#url.hostname, port: Number(this.#url.port) };
    this.#socket =
      this.#url.protocol === "https:"
        ? connectTls({ ...address, ALPNProtocols: ["h2"], rejectUnauthorized: false })
        : connect(address);
    const decode = frameDecoder((frame) => this.#receive(frame));
    this.#socket.setNoDelay().on("data", decode);
    this.#socket.on("error", (error) => this.#rejectAll(error));
    this.#socket.on("close", () => this.#rejectAll(new Error("the gRPC connection closed")));
    this.#socket.write(PREFACE);
    this.#socket.write(encodeFrame(TYPE.settings, FLAG.none, 0, SETTINGS));
    this.#socket.write(encodeFrame(TYPE.windowUpdate, FLAG.none, 0, WINDOW_INCREMENT));
  }

  /** Resolves to the size of the response in bytes. @throws {Error} if the call fails. */
  send({ path, frame }: Call): Promise<number> {
    if (this.#socket.destroyed) return Promise.reject(new Error("the gRPC connection closed"));
    const streamId = this.#nextStreamId;
    this.#nextStreamId += 2;
    const headers = encodeFrame(TYPE.headers, FLAG.endHeaders, streamId, this.#headersOf(path));
    // Concurrent calls share a write, as they do in gRPC's own clients.
    if (this.#pending.size > 0 && this.#socket.writableCorked === 0) {
      this.#socket.cork();
      process.nextTick(() => this.#socket.uncork());
    }
    this.#socket.write(Buffer.concat([headers, encodeFrame(TYPE.data, FLAG.endStream, streamId, frame)]));
    return new Promise((resolve, reject) => this.#pending.set(streamId, { resolve, reject, sizeBytes: 0 }));
  }

  async put(key: string, value: string): Promise<void> {
    await this.send(putCall(key, value));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#socket.destroy();
  }

  #headersOf(path: string): Buffer {
    if (this.#lastHeaders?.path === path) return this.#lastHeaders.repeat;
    const { first, repeat } = encodeHeaders({
      ":method": "POST",
      ":scheme": this.#url.protocol.slice(0, -1),
      ":authority": this.#url.host,
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
    });
    this.#lastHeaders = { path, repeat };
    return first;
  }

  #receive({ type, flags, streamId, payload }: Frame): void {
    if (type === TYPE.settings && flags !== FLAG.ack) this.#socket.write(encodeFrame(type, FLAG.ack, 0));
    if (type === TYPE.ping && flags !== FLAG.ack) this.#socket.write(encodeFrame(type, FLAG.ack, 0, payload));
    if (type === TYPE.goAway) this.#socket.destroy(new Error("the gRPC server sent GOAWAY"));
    const call = this.#pending.get(streamId);
    if (call === undefined) return;
    if (type === TYPE.data) call.sizeBytes += payload.length;
    if (type !== TYPE.reset && (flags & FLAG.endStream) === 0) return;
    this.#pending.delete(streamId);
    // etcd sends a message before the trailers only if the call succeeded, so they need no decoding.
    if (type === TYPE.headers && call.sizeBytes > 0) call.resolve(call.sizeBytes);
    else call.reject(new Error("the gRPC call failed"));
  }

  #rejectAll(error: Error): void {
    for (const call of this.#pending.values()) call.reject(error);
    this.#pending.clear();
  }
}
