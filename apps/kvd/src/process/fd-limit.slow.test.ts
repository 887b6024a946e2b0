import { expect, onTestFinished, test, vi } from "vitest";
import { ConnectionLimit } from "@kv/server";
import { connectionHeapBytes, connectionLimitBytes, processLimits } from "@kv/server/internal/memory";
import { connectionMemory, connectionsWithin, followStoreMemory, shortageOf } from "./fd-limit.ts";

test.each([
  [0, 4_096, 131_072, Number.POSITIVE_INFINITY],
  [65_536, 4_096, 58_983, 3_276],
  [65_536, 256, 8_192, 3_276],
  [1_024, 4_096, 874, 75],
  [200, 4_096, 50, 75],
  [100, 4_096, 25, 37],
])(
  "%i descriptors and a %i MiB heap allow %i client and %i peer connections",
  (limit, heapMiB, clients, peers) => {
    expect(connectionsWithin(limit, heapMiB * 1_048_576)).toStrictEqual({ clients, peers });
  },
);

test.each([
  [512, 256, { engine: "kv" }, 6_280, 942],
  [512, 256, { engine: "node" }, 3_140, 942],
  [512, 256, { engine: "kv", upstream: "tls" }, 2_691, 1_811],
  [5_120, 2_560, { engine: "kv" }, 399_018, 59_852],
  [128, 64, { engine: "kv" }, 2_730, 409],
] as const)(
  "%i MiB with a %i MiB heap and %j fit %i plain or %i TLS connections",
  (memoryMiB, heapMiB, serving, plain, tls) => {
    const limits = { residentBytes: memoryMiB * 1_048_576, heapBytes: heapMiB * 1_048_576 };
    const { limitBytes, plainBytes, tlsBytes } = connectionMemory(limits, serving);

    expect([plainBytes, tlsBytes].map((costBytes) => Math.floor(limitBytes / costBytes))).toEqual([
      plain,
      tls,
    ]);
  },
);

test("the memory for connections follows the store's", () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const clients = new ConnectionLimit(1);
  const setMemoryLimit = vi.spyOn(clients, "setMemoryLimit");
  const used = { keysBytes: 3e8, historyBytes: 1e8, raftLogBytes: 2e8 };
  followStoreMemory(clients, () => ({ memory: { used, limit: used, isFull: false, rejectedWrites: 0 } }));

  vi.advanceTimersByTime(1_000);

  expect(setMemoryLimit.mock.calls).toEqual([
    [connectionLimitBytes(processLimits(), 6e8), connectionHeapBytes(processLimits(), 4e8)],
  ]);
});

const fieldsAt = (used: number, open: number) =>
  shortageOf({ limit: 1_024, used, clients: { open, capacity: 874 } })?.fields;

test("warns at 80% of a limit", () => {
  expect(fieldsAt(818, 0)).toBeUndefined();
  expect(fieldsAt(820, 0)).toStrictEqual({ code: "fd-usage-high" });
  expect(fieldsAt(750, 700)).toStrictEqual({ code: "client-connections-high", open: 700, max: 874 });
});
