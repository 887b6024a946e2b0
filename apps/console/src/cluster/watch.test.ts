import { expect, test, vi } from "vitest";
import { requestJson } from "../session/api.ts";
import { samples, watchCluster } from "./watch.ts";

vi.mock("../session/api.ts", () => ({ requestJson: vi.fn<() => unknown>() }));
vi.stubGlobal("location", { origin: "http://console.invalid" });
vi.useFakeTimers();

let uptimeMs = 0;

/** Polls one second after the previous poll. */
async function rateAfter(status: { term: number; commit: number; etcdIndex: number }) {
  const member = { id: "a", name: "a", status: { ...status, uptimeMs: (uptimeMs += 1_000) } };
  vi.mocked(requestJson).mockResolvedValue({ leader: "a", members: [member] });
  watchCluster(true);
  await vi.advanceTimersByTimeAsync(0);
  return samples.value.at(-1)?.writesPerSecond;
}

test("the write rate omits the jump of the store index after a restore or a first snapshot", async () => {
  await rateAfter({ term: 2, commit: 0, etcdIndex: 0 });

  expect(await rateAfter({ term: 2, commit: 900, etcdIndex: 500 })).toBeNull();
  expect(await rateAfter({ term: 2, commit: 910, etcdIndex: 507 })).toBe(7);
  expect(await rateAfter({ term: 3, commit: 920, etcdIndex: 1e13 })).toBeNull();
});
