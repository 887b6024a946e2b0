import { Cache, ClientError } from "@kv/client";
import type { CacheOptions } from "@kv/client";
import { afterEach, expect, test, vi } from "vitest";
import type { Call } from "../cli/command.ts";
import { followDirectory } from "./follow-directory.ts";

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

const WARNING = "/app/: client: kv cluster is unavailable or misconfigured; retrying";

// A number is a pause in milliseconds.
test.each([
  {
    name: "a rolling restart",
    steps: ["up", "down", 3_000, "up", 1_000, "down", 3_000, "up", 9_000],
    lines: [],
  },
  {
    name: "an outage",
    steps: ["up", "down", 5_000, "down", 9_000, "up"],
    lines: [WARNING, "/app/: connected"],
  },
  {
    name: "a second outage",
    steps: ["down", "up", "down", 5_000],
    lines: [WARNING, "/app/: connected", WARNING],
  },
  { name: "a failure at startup", steps: ["down"], lines: [WARNING] },
  { name: "a shutdown during a failover", steps: ["up", "down"], lines: [] },
] as const)("the log output of $name", async ({ steps, lines }) => {
  vi.useFakeTimers();
  const logged: string[] = [];
  const log = (line: string): number => logged.push(line);
  const { signal } = new AbortController();
  const resource = { stopped: signal, [Symbol.asyncDispose]: () => Promise.resolve() };
  const call = { printer: { warn: log, note: log }, connect: () => Promise.resolve(resource) };
  let onStatus: CacheOptions["onStatus"];
  vi.spyOn(Cache, "open").mockImplementation(async (_client, _directory, options) => {
    onStatus = options?.onStatus;
    return resource as unknown as Cache;
  });
  const error = new ClientError("E_UNREACHABLE", "refused");

  await followDirectory(call as unknown as Call, "/app/", { signal }, async () => {
    for (const step of steps) {
      if (typeof step === "number") vi.advanceTimersByTime(step);
      else onStatus?.(step === "up" ? { type: "connected" } : { type: "disconnected", error });
    }
  });
  vi.runAllTimers();

  expect(logged).toStrictEqual(lines);
});
