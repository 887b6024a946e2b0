import { Socket } from "node:net";
import type { HttpResponse } from "@kv/rafthttp/http";
import { Store } from "@kv/store";
import { beforeEach, expect, test } from "vitest";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import { StreamMetrics } from "../../streams/metrics.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { ReaderBudget } from "./reader-budget.ts";

const MB = 1_000_000;

let clock: ManualClock;
let metrics: StreamMetrics;
let budget: ReaderBudget;

beforeEach(() => {
  clock = new ManualClock();
  metrics = new StreamMetrics();
  budget = new ReaderBudget({ limitBytes: 10 * MB, clock, metrics, logger: silentLogger });
});

function connection(client: "stalled" | "reading" | "idle", method = "GET") {
  const socket = Object.defineProperties(new Socket(), {
    writableLength: { value: client === "idle" ? 0 : 100 },
    bytesWritten: { get: () => (client === "reading" ? clock.now() : 100) },
  });
  return { ...fakeRequest(method, "/"), socket };
}

/** Returns the client's socket, or null if the response is rejected. */
function send(body: HttpResponse["body"], ...args: Parameters<typeof connection>): Socket | null {
  const request = connection(...args);
  return budget.track(request, { status: 200, headers: [], body }) ? request.socket : null;
}

function stream(holder: MemoryHolder): AsyncIterable<string> {
  return { ...holder, async *[Symbol.asyncIterator]() {} };
}

function droppedAfter(delayMs: number, sockets: readonly (Socket | null)[]): unknown[] {
  for (let ms = 0; ms < delayMs; ms += 100) clock.advance(100);
  return sockets.map((socket) => socket?.destroyed);
}

test("drops the most expensive stalled reader, and no more than necessary", () => {
  const sockets = [2, 3].map((size) => send(stream({ retainedBytes: size * MB }), "stalled"));
  expect(droppedAfter(2_000, sockets)).toEqual([false, false]);
  sockets.push(send(stream({ retainedBytes: 6 * MB }), "reading"));
  expect(droppedAfter(2_000, sockets)).toEqual([false, true, false]);
});

/** Returns the output of a scrape that its client does not read, or null if it is rejected. */
function scrape(protocol: string): { readonly destroyed: boolean; destroy(): void } | null {
  const { socket } = connection("stalled");
  const output = {
    writableLength: MB,
    bytesWritten: 0,
    destroyed: false,
    remoteAddress: "",
    destroy: () => void (output.destroyed = true),
  };
  const request = { ...fakeRequest("GET", "/metrics"), ...(protocol === "HTTP/2" ? { output } : { socket }) };
  if (!budget.track(request, { status: 200, headers: [], body: "x".repeat(MB) })) return null;
  return protocol === "HTTP/2" ? output : socket;
}

test.each(["HTTP/1.1", "HTTP/2"])("closed scrapes over %s take no slot and no memory", (protocol) => {
  const stalled = scrape(protocol);

  for (let count = 0; count < 100; count++) {
    scrape(protocol)!.destroy();
    clock.advance(100);
    expect(metrics.readerBytes).toBe(0);
  }

  expect(stalled?.destroyed).toBe(false);
});

test.each(["HTTP/1.1", "HTTP/2"])("a full budget neither rejects nor drops a scrape over %s", (protocol) => {
  const fill = (): unknown =>
    Array.from({ length: 40 }, () => send(stream({ retainedBytes: MB }), "stalled"));
  fill();
  clock.advance(100);
  expect(send("x".repeat(MB), "reading")).toBeNull();

  const output = scrape(protocol);
  for (let ms = 0; ms < 3_000; ms += 100) {
    fill();
    clock.advance(100);
  }

  expect(output?.destroyed).toBe(false);
});

test.each(["HTTP/1.1", "HTTP/2"])(
  "stalled scrapes over %s stay within the budget, and block no new one",
  (protocol) => {
    const outputs = Array.from({ length: 100 }, () => scrape(protocol));
    const openCount = (): number => outputs.filter((output) => output?.destroyed === false).length;
    if (protocol === "HTTP/2") expect(openCount()).toBe(16 + 20);

    droppedAfter(2_000, []);

    expect(openCount()).toBe(16 + 10);
    expect(outputs.slice(-16).map((output) => output?.destroyed)).toEqual(Array(16).fill(false));
  },
);

test("times out only a client that leaves output unread", () => {
  const sockets = (["stalled", "reading", "idle"] as const).map((client) => send(stream({}), client));
  expect(droppedAfter(59_000, sockets)).toEqual([false, false, false]);
  expect(droppedAfter(2_000, sockets)).toEqual([true, false, false]);
});

test("lets several clients read one shared body that is larger than the budget", () => {
  const chunk = new Uint8Array(20 * MB);
  const sockets = [send(["a", chunk], "reading"), send(["b", chunk], "reading")];
  expect(droppedAfter(5_000, sockets)).toEqual([false, false]);
});

test("charges an overwritten value once, and frees it by dropping all its readers", () => {
  const store = new Store({ namespaces: [], now: () => 0n });
  const readersOf = (sizeBytes: number) => {
    const { node } = store.set("/a", {
      dir: false,
      value: "v".repeat(sizeBytes),
      expiration: null,
      refresh: false,
    });
    return [1, 2, 3].map(() => send(stream({ retainedFiles: [node] }), "stalled"));
  };
  const sockets = readersOf(5 * MB);
  expect(droppedAfter(2_000, sockets)).toEqual([false, false, false]);
  sockets.push(...readersOf(6 * MB));
  expect(droppedAfter(2_000, sockets)).toEqual([true, true, true, false, false, false]);
});

test("lets clients finish reading buffered bodies, up to twice the budget", () => {
  const sockets = [7, 6, 6, 6].map((size) => send(new Uint8Array(size * MB), "reading"));
  sockets.push(send(stream({ retainedBytes: MB }), "reading"));
  expect(droppedAfter(5_000, sockets)).toEqual([true, false, false, false, false]);
});

test("lets a client finish reading one result of any size, but drops those beyond twice the budget", () => {
  const sockets = [1, 2, 3].map(() => send(stream({ resultBytes: 1_000 * MB }), "reading"));

  expect(droppedAfter(5_000, sockets).filter(Boolean)).toHaveLength(1);
});

test("shortens the grace period of stalled readers above twice the budget", () => {
  const clients = ["reading", "stalled", "stalled", "stalled"] as const;
  const sockets = clients.map((client) => send(stream({ retainedBytes: 8 * MB }), client));
  expect(droppedAfter(300, sockets)).toEqual([false, true, true, false]);
});

test("rejects large reads while it is full, but no small read and no write", () => {
  for (let i = 0; i < 3; i++) send(new Uint8Array(4 * MB), "stalled");
  clock.advance(100);
  expect(send(new Uint8Array(MB), "idle")).toBeNull();
  expect(send(new Uint8Array(MB / 10), "idle")).not.toBeNull();
  expect(send(new Uint8Array(MB), "idle", "PUT")).not.toBeNull();
});

test("rejects a watch of many keys until another one closes", () => {
  const first = send(stream({ reservedBytes: 4 * MB }), "idle");
  expect(send(stream({ reservedBytes: 2 * MB }), "idle")).toBeNull();
  first?.destroy();
  clock.advance(100);
  expect(metrics).toMatchObject({ readerBytes: 0, readersRejected: 1 });
  expect(send(stream({ reservedBytes: 2 * MB }), "idle")).not.toBeNull();
});

test("accounts for a handler only until it has its response", async () => {
  const work = budget.during(connection("idle"), { retainedBytes: MB }, Promise.resolve());
  clock.advance(100);
  expect(metrics.readerBytes).toBe(MB);
  await work;
  clock.advance(100);
  expect([metrics.readerBytes, clock.timerCount]).toEqual([0, 0]);
});

/** Opens 100 watches of about 100 KB, and returns how many are admitted. */
const admitted = (address: string): number =>
  Array.from({ length: 100 }, () =>
    budget.reserve({ ...connection("idle"), remote: { address } }, 104_000),
  ).filter(Boolean).length;

test("one caller's leaked watches leave a reserve for callers with few watches", () => {
  expect([1, 2, 3, 4, 5, 6].map((host) => admitted(`127.0.0.${host}`))).toEqual([50, 3, 3, 3, 3, 0]);
});

test("rejects and drops the readers of the caller that holds the most, although another's is larger", () => {
  const response = { status: 200, headers: [], body: new Uint8Array(2 * MB) };
  const sockets = Array.from({ length: 11 }, () => send(new Uint8Array(MB), "stalled"));
  clock.advance(100);
  const request = { ...connection("stalled"), remote: { address: "10.0.0.2" } };

  expect(send(response.body, "stalled")).toBeNull();
  expect(budget.track(request, response)).toBe(true);
  expect(droppedAfter(2_000, [request.socket, ...sockets]).lastIndexOf(true)).toBe(3);
  expect(request.socket.destroyed).toBe(false);
});
