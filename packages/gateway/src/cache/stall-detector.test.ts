import { expect, onTestFinished, test, vi } from "vitest";
import { Layout } from "../layout.ts";
import { RevisionWaiter } from "./revision-waiter.ts";
import { StallDetector } from "./stall-detector.ts";

test.each(["this", "another"])("reports a stall while a write of %s gateway is missing", async (writer) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const kv = { key: Buffer.of(), value: Buffer.of(), createRevision: 1, modRevision: 5, lease: 0n };
  const range = async () => ({ header: { revision: 99, raftTerm: 1 }, kvs: [kv], more: false, count: 1 });
  const revisions = new RevisionWaiter(60_000);
  const restart = vi.spyOn(revisions, "onMissingEvent");
  const detector = new StallDetector({ client: { range }, layout: new Layout(""), revisions });
  revisions.jump(5);
  await vi.advanceTimersByTimeAsync(20_000);

  if (writer === "this") void revisions.eventAt(7);
  else kv.modRevision = 7;

  await vi.advanceTimersByTimeAsync(5_000);
  expect(detector.isStalled).toBe(false);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(detector.isStalled).toBe(true);
  expect(restart).toHaveBeenCalledOnce();
  revisions.reach(6, null);
  expect(detector.isStalled).toBe(false);
});
