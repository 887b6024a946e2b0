// Writes keys through the API of any program.

import { GrpcClient } from "./grpc-client.ts";
import { LightClient } from "./light-client.ts";
import type { Program } from "../harness/programs.ts";

/** Disposing of a writer aborts its pending writes. */
export interface KeyWriter extends AsyncDisposable {
  /** @throws {Error} unless the write is acknowledged. */
  put(key: string, value: string): Promise<void>;
}

/** Opens up to `connections` HTTP connections on demand. gRPC multiplexes all writes on one connection. */
export function keyWriter(program: Program, url: string, connections: number): KeyWriter {
  if (program === "etcd3") return new GrpcClient(url);
  const client = new LightClient(url, connections);
  if (program !== "consul") return client;
  return {
    put: (key, value) => client.send({ method: "PUT", path: `/v1/kv${key}`, body: value }),
    [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
  };
}
