// Generates wrk's closed-loop load for etcd's gRPC API.

import { GrpcClient, putCall, rangeCall, type Call } from "./grpc-client.ts";
import { percentile } from "../harness/median.ts";
import { SMALL, VALUE } from "./operations.ts";
import type { Load, Sample } from "./wrk.ts";

/** Calls that are still pending this long after the sample count as failures. */
const TIMEOUT_MS = 20_000;

/**
 * Keeps one call in flight per connection. Calls `onStart` once all connections are open, and the function that
 * it returns after the last response.
 *
 * @throws {Error} if any call failed, which invalidates the sample.
 */
export async function runGrpc<T>(url: string, load: Load, onStart: () => () => T): Promise<Sample & T> {
  await using stack = new AsyncDisposableStack();
  stack.use(setTimeout(() => void stack.disposeAsync(), load.seconds * 1_000 + TIMEOUT_MS));
  const clients = Array.from({ length: load.connections }, () => stack.use(new GrpcClient(url)));
  await Promise.all(clients.map((client) => client.send(rangeCall(SMALL.directory, true))));
  const latencies: number[] = [];
  let next = 0;
  const onEnd = onStart();
  const startMs = performance.now();
  const run = async (client: GrpcClient): Promise<void> => {
    for (let sentMs = startMs; sentMs < startMs + load.seconds * 1_000; sentMs = performance.now()) {
      const key = `${SMALL.directory}/${next++ % SMALL.count}`;
      const sizeBytes = await client.send(callOf(load.operation, key));
      if (load.operation !== "put" && sizeBytes < VALUE.length) throw new Error(`${key} is missing`);
      latencies.push((performance.now() - sentMs) * 1_000);
    }
  };
  await Promise.all(clients.map(run));
  const seconds = (performance.now() - startMs) / 1_000;
  return {
    ...onEnd(),
    requests: latencies.length,
    seconds,
    p50: percentile(latencies, 0.5),
    p99: percentile(latencies, 0.99),
  };
}

function callOf(operation: Load["operation"], key: string): Call {
  if (operation === "put") return putCall(key, VALUE);
  if (operation === "get" || operation === "qget") return rangeCall(key, operation === "get");
  throw new Error(`${operation} has no gRPC equivalent`);
}
