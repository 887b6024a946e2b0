// Measures the events per second that many streams on one directory receive: /kv/watch on kvd, and v2 streams on etcd.

import { connect, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../testing/harness/until.ts";
import { cpuSeconds } from "../harness/cpu-time.ts";
import { LightClient } from "../load/light-client.ts";
import { median } from "../harness/median.ts";
import { orderOf, type Program } from "../harness/programs.ts";
import { formatCount, medianRatio, rowOf, type Row } from "../report/rows.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";

const WRITERS = 64;
const WARM_UP_MS = 1_500;

/** Occurs once in each value and nowhere else, so that clients can count events without parsing them. */
const MARKER = "~";
const VALUE = MARKER.padEnd(64, "v");
/** Each write is an overwrite, whose event has the value in `node` and in `prevNode`. */
const MARKERS_PER_EVENT = 2;

/** One sample on a single member. */
export interface StreamSample {
  readonly program: Program;
  readonly round: number;
  readonly streams: number;
  readonly writesPerSecond: number;
  /** Received by all streams together. */
  readonly eventsPerSecond: number;
  /** The server's CPU time per received event, in microseconds. */
  readonly cpuPerEvent: number;
  /** Streams that the server closed during the sample. Their clients reconnect. */
  readonly dropped: number;
}

/** Takes alternating samples of etcd and kvd, each on a new server. */
export async function measureStreams(streams: number, options: Settings): Promise<readonly StreamSample[]> {
  const programs = options.programs.filter((program) => program === "kvd" || program === "etcd");
  const samples: StreamSample[] = [];
  for (let round = 0; round < options.rounds; round++) {
    for (const program of orderOf(programs, round)) {
      await using server = await startServer(program, { ...options, members: 1 });
      const path =
        program === "kvd" || options.isEtcdKvd
          ? "/kv/watch?key=/streams"
          : "/v2/keys/streams?wait=true&stream=true";
      const rates = await sample(server, `${path}&recursive=true`, streams, options.seconds);
      samples.push({ program, round, streams, ...rates });
    }
  }
  return samples;
}

/** Returns the event rate for each stream count. */
export function streamRows(samples: readonly StreamSample[]): readonly Row[] {
  return [...Map.groupBy(samples, ({ streams }) => streams)].map(([count, group]) =>
    rowOf({ title: formatCount(count, "watch stream"), unit: "events/s" }, group, (s) => s.eventsPerSecond),
  );
}

/** Formats the medians as a Markdown table. */
export function streamTable(samples: readonly StreamSample[]): string {
  const groups = Map.groupBy(samples, ({ streams, program }) => `${streams} | ${program}`);
  const lines = [...groups].map(([name, group]) => {
    const middle = (metric: (sample: StreamSample) => number): number => median(group.map(metric));
    const both = samples.filter(({ streams }) => streams === group[0]?.streams);
    const cells = [
      name,
      middle(({ writesPerSecond }) => writesPerSecond).toFixed(0),
      middle(({ eventsPerSecond }) => eventsPerSecond).toFixed(0),
      group[0]?.program === "kvd" && both.length > group.length
        ? medianRatio(both, ({ eventsPerSecond }) => eventsPerSecond).toFixed(2)
        : "",
      middle(({ cpuPerEvent }) => cpuPerEvent).toFixed(2),
      middle(({ dropped }) => dropped),
    ];
    return `| ${cells.join(" | ")} |`;
  });
  const head =
    "| streams | program | writes/s | events/s | kvd ÷ etcd | CPU µs per event | dropped streams |";
  return [head, "|---:|---|---:|---:|---:|---:|---:|", ...lines].join("\n");
}

async function sample(
  server: Server,
  path: string,
  streams: number,
  seconds: number,
): Promise<Omit<StreamSample, "program" | "round" | "streams">> {
  const url = await server.url();
  await using client = new LightClient(url, WRITERS);
  const keys = Array.from({ length: WRITERS }, (_, writer) => `/streams/${writer}`);
  await Promise.all(keys.map((key) => client.put(key, VALUE)));
  using readers = new Readers(new URL(url), path, streams);
  await until(`${streams} streams`, async () => (readers.opened >= streams ? true : null));
  const load = { writes: 0, isOver: false };
  const write = async (key: string): Promise<void> => {
    for (; !load.isOver; load.writes++) await client.put(key, VALUE);
  };
  const read = () => {
    const { markers, dropped } = readers;
    return { markers, dropped, writes: load.writes, cpu: cpuSeconds(server.pids), atMs: performance.now() };
  };
  const measure = async () => {
    await delay(WARM_UP_MS);
    const before = read();
    await delay(seconds * 1_000);
    load.isOver = true;
    return [before, read()] as const;
  };
  const [[start, end]] = await Promise.all([measure(), ...keys.map(write)]);
  const elapsed = (end.atMs - start.atMs) / 1_000;
  const events = (end.markers - start.markers) / MARKERS_PER_EVENT;
  if (events === 0) throw new Error(`no stream of ${path} received an event`);
  return {
    writesPerSecond: (end.writes - start.writes) / elapsed,
    eventsPerSecond: events / elapsed,
    cpuPerEvent: ((end.cpu - start.cpu) * 1e6) / events,
    dropped: end.dropped - start.dropped,
  };
}

/** Streams on raw sockets that share one read buffer, so that the clients use little CPU. */
class Readers implements Disposable {
  /** Responses that have begun. */
  opened = 0;
  markers = 0;
  dropped = 0;
  readonly #sockets = new Set<Socket>();
  readonly #buffer = Buffer.allocUnsafe(262_144);

  constructor(url: URL, path: string, count: number) {
    for (let i = 0; i < count; i++) this.#open(url, path);
  }

  [Symbol.dispose](): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }

  #open(url: URL, path: string): void {
    let isNew = true;
    const callback = (length: number): boolean => {
      if (isNew) this.opened++;
      isNew = false;
      const bytes = this.#buffer.subarray(0, length);
      const marker = MARKER.charCodeAt(0);
      for (let at = bytes.indexOf(marker); at >= 0; at = bytes.indexOf(marker, at + 1)) this.markers++;
      return true;
    };
    const socket = connect({
      host: url.hostname,
      port: Number(url.port),
      onread: { buffer: this.#buffer, callback },
    });
    socket.write(`GET ${path} HTTP/1.1\r\nHost: ${url.host}\r\nConnection: close\r\n\r\n`);
    this.#sockets.add(socket);
    socket.on("error", () => socket.destroy()); // counted as a dropped stream on close
    socket.on("close", () => {
      if (!this.#sockets.delete(socket)) return;
      this.dropped++;
      this.#open(url, path);
    });
  }
}
