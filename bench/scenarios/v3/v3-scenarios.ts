// The workloads of `pnpm bench v3`.

import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { preciseCpuSeconds, residentBytes } from "../../harness/cpu-time.ts";
import { afterLoadScenario, goScenario, securedScenario } from "./go-load.ts";
import {
  compactCall,
  GrpcClient,
  pageCall,
  putCall,
  putsCall,
  rangeCall,
  type Call,
} from "../../load/grpc-client.ts";
import { formatCount } from "../../report/rows.ts";
import type { Server, ServerOptions } from "../../harness/server.ts";
import { openWatches, type WatchLoad } from "./v3-watches.ts";

const CALLS_IN_FLIGHT = 64;
const PAGE_KEYS = 500;
const SMALL_VALUE = Buffer.alloc(64, "v");

/** `GrpcClient` sends a request in one HTTP/2 frame. */
const TXN_MAX_BYTES = 15_000;

/** Takes one sample, and returns a value for each of the scenario's units. */
export type Sampler = (seconds: number) => Promise<readonly number[]>;

export interface Scenario {
  /** The name for `--only`. */
  readonly name: string;
  readonly title: string;
  readonly units: readonly string[];
  /** Default: one member without TLS. */
  serverOptions?(stack: AsyncDisposableStack): Promise<Partial<ServerOptions>>;
  /** Whether a server can be sampled only once. */
  readonly isSingle?: boolean;
  prepare(stack: AsyncDisposableStack, server: Server): Promise<Sampler>;
}

/** Returns all scenarios. `scale` multiplies their numbers of keys and watches. */
export function v3Scenarios(scale: number): Scenario[] {
  const sized = (count: number): number => Math.ceil(count * scale);
  const watches = sized(10_000);
  return [
    ...goScenarios(sized(1_000), sized(20)),
    ...[10_000, 1_000_000].flatMap((keys) =>
      [1, 64].map((connections) => page("page", sized(keys), connections, SMALL_VALUE)),
    ),
    page("binary-page", sized(10_000), 1, randomBytes(1_024)),
    ...[1, 64].map((connections) => watch("watch", { watches, streams: connections, connections })),
    watch("watch-calls", { watches, streams: watches, connections: 64 }),
    ...[false, true].map((isCompacted) => memory(sized(100_000), isCompacted)),
  ];
}

function goScenarios(keys: number, largeKeys: number): Scenario[] {
  const small = { connections: 1, calls: CALLS_IN_FLIGHT, keys, "value-bytes": 256 };
  const operations = [
    ["range", "Range"],
    ["put", "Put"],
  ] as const;
  return [
    ...operations.flatMap(([operation, title]) => [
      goScenario(operation, `${title}, 1 connection`, { ...small, operation }),
      goScenario(operation, `${title}, 64 connections`, { ...small, operation, connections: 64 }),
      goScenario("single", `${title}, one call at a time`, { ...small, operation, calls: 1 }),
      securedScenario("secured", `${title}, 3 members, mTLS and a restricted user`, {
        ...small,
        operation,
        connections: 6,
      }),
    ]),
    goScenario("few", "Put, four calls at a time", { ...small, operation: "put", connections: 4, calls: 4 }),
    {
      ...goScenario("few", "Put, one call at a time, 3 members", { ...small, operation: "put", calls: 1 }),
      serverOptions: async () => ({ members: 3 }),
    },
    afterLoadScenario("after-load", "Put on 3 members for 20 s", { ...small, operation: "put" }),
    goScenario("stm", "STM on two keys, 32 at a time", { ...small, operation: "stm", calls: 32 }),
    goScenario("large-put", "Put of 8 KB, 16 at a time", {
      ...small,
      operation: "put",
      calls: 16,
      "value-bytes": 8_192,
    }),
    goScenario("large-put", "Put of 500 KB, 4 at a time", {
      ...small,
      operation: "put",
      calls: 4,
      keys: largeKeys,
      "value-bytes": 500_000,
    }),
  ];
}

/** Each page starts at another key, and its count covers the rest of the range. */
function page(name: string, keys: number, connections: number, value: Buffer): Scenario {
  const kind = value === SMALL_VALUE ? "keys" : "binary values of 1 KB";
  return {
    name,
    title: `Page of ${PAGE_KEYS} among ${keys.toLocaleString("en-US")} ${kind}, ${formatCount(connections, "connection")}`,
    units: ["req/s", "CPU µs"],
    async prepare(_, server) {
      await fill(server, keys, value);
      const starts = Math.max(1, keys - PAGE_KEYS);
      const callOf = (n: number): Call => pageCall(keyOf((n * 104_729) % starts), "/bench0", PAGE_KEYS);
      const minBytes = Math.min(keys, PAGE_KEYS) * value.length;
      return (seconds) => saturate(server, { connections, seconds, callOf, minBytes });
    },
  };
}

function watch(name: string, load: WatchLoad): Scenario {
  const calls = load.streams > load.connections ? ", a call for each" : "";
  return {
    name,
    title: `One change to ${load.watches.toLocaleString("en-US")} watches${calls}, ${formatCount(load.connections, "connection")}`,
    units: ["ms", "CPU ms"],
    async prepare(stack, server) {
      const change = await openWatches(stack, await server.url(), load);
      return async (seconds) => {
        const [startMs, cpuBefore] = [performance.now(), preciseCpuSeconds(server.pids)];
        let changes = 0;
        for (; performance.now() < startMs + seconds * 1_000; changes++) await change();
        const totals = [performance.now() - startMs, (preciseCpuSeconds(server.pids) - cpuBefore) * 1_000];
        return totals.map((total) => total / changes);
      };
    },
  };
}

/**
 * Compacting after each pass lets etcd reuse its pages. kvd ignores it. Each key has its own Put, because etcd keeps a
 * fixed number of raft entries in memory, so transactions would multiply their size.
 */
function memory(keys: number, isCompacted: boolean): Scenario {
  return {
    name: "memory",
    title: `${keys.toLocaleString("en-US")} values of 1 KB, rewritten ten times${isCompacted ? " and compacted each time" : ""}`,
    units: ["resident MB"],
    isSingle: true,
    prepare: async (_, server) => async () => {
      await using client = new GrpcClient(await server.url());
      for (let pass = 1; pass <= 11; pass++) {
        const value = randomBytes(1_024);
        let next = 0;
        const write = async (): Promise<void> => {
          while (next < keys) await client.send(putCall(keyOf(next++), value));
        };
        await Promise.all(Array.from({ length: CALLS_IN_FLIGHT }, write));
        if (isCompacted) await client.send(compactCall(1 + pass * keys));
      }
      await delay(1_000);
      return [residentBytes(server.pids) / 1e6];
    },
  };
}

function keyOf(n: number): string {
  return `/bench/${String(n).padStart(8, "0")}`;
}

/** Writes the first `keys` keys in transactions. */
async function fill(server: Server, keys: number, value: Buffer): Promise<void> {
  const url = await server.url();
  const batch = Math.min(128, Math.floor(TXN_MAX_BYTES / (value.length + 40)));
  let next = 0;
  const write = async (): Promise<void> => {
    await using client = new GrpcClient(url);
    for (let first = batch * next++; first < keys; first = batch * next++) {
      const names = Array.from({ length: Math.min(batch, keys - first) }, (_, at) => keyOf(first + at));
      await client.send(putsCall(names, value));
    }
  };
  await Promise.all(Array.from({ length: 16 }, write));
}

interface Load {
  readonly connections: number;
  readonly seconds: number;
  readonly callOf: (n: number) => Call;
  /** A smaller response fails the sample. */
  readonly minBytes: number;
}

/** Keeps `CALLS_IN_FLIGHT` calls in flight. Returns the rate, and the CPU time of all members per call in µs. */
async function saturate(server: Server, { connections, seconds, callOf, minBytes }: Load): Promise<number[]> {
  await using stack = new AsyncDisposableStack();
  const url = await server.url();
  const clients = Array.from({ length: connections }, () => stack.use(new GrpcClient(url)));
  await Promise.all(clients.map((client) => client.send(rangeCall("/", true))));
  const [startMs, cpuBefore] = [performance.now(), preciseCpuSeconds(server.pids)];
  let count = 0;
  const run = async (_: unknown, at: number): Promise<void> => {
    while (performance.now() < startMs + seconds * 1_000)
      if ((await clients[at % connections]!.send(callOf(count++))) < minBytes)
        throw new Error("a response lacks keys");
  };
  await Promise.all(Array.from({ length: CALLS_IN_FLIGHT }, run));
  const cpuMicros = (preciseCpuSeconds(server.pids) - cpuBefore) * 1e6;
  return [(count * 1_000) / (performance.now() - startMs), cpuMicros / count];
}
