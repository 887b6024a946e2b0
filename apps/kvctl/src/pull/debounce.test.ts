import { expect, onTestFinished, test, vi } from "vitest";
import { runDebounced } from "./debounce.ts";

const every = (stepMs: number, count: number): number[] =>
  Array.from({ length: count }, (_, n) => 1_000 + n * stepMs);

test.each([
  { name: "a burst causes one update", changes: every(10, 50), starts: [0, 1_690] },
  { name: "continuous changes delay it by 2 s", changes: every(150, 20), starts: [0, 3_000, 4_050] },
  { name: "updates never overlap", changes: every(300, 3), durationMs: 5_000, starts: [0, 5_000] },
  { name: "a failure is retried with backoff", failures: 3, starts: [0, 1_000, 3_000, 7_000] },
  { name: "a change does not wait for the backoff", changes: [100], failures: 1, starts: [0, 300] },
])("$name", async ({ changes = [], durationMs = 0, failures = 0, starts }) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const stop = new AbortController();
  const seen: number[] = [];
  const subscribe = (onChange: () => void): (() => void) => {
    for (const atMs of changes) setTimeout(onChange, atMs);
    return () => undefined;
  };
  const update = async (): Promise<boolean> => {
    seen.push(performance.now());
    if (durationMs > 0) await new Promise((resolve) => setTimeout(resolve, durationMs));
    return seen.length > failures;
  };

  const running = runDebounced(subscribe, update, stop.signal);
  await vi.runAllTimersAsync();
  stop.abort();
  await running;

  expect(seen).toStrictEqual(starts);
});
