import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { ManualClock } from "../../test/support/manual-clock.ts";
import { UploadBudget } from "./upload-budget.ts";

const newUpload = (caller = "ann") => ({ caller, evict: vi.fn<() => void>() });

function setUp() {
  const clock = new ManualClock();
  return {
    clock,
    budget: new UploadBudget(10, { allocated: () => {} }, clock),
    a: newUpload(),
    b: newUpload(),
    c: newUpload(),
  };
}

test("one upload at a time exceeds the capacity, and leaves the capacity to the others", async () => {
  const { budget, a, b, c } = setUp();
  expect([budget.reserve(a, 6), budget.reserve(b, 4), budget.reserve(a, 50), budget.reserve(c, 6)]).toEqual([
    null,
    null,
    null,
    null,
  ]);
  const waiting = [budget.reserve(b, 1), budget.reserve(c, 4)];
  expect(waiting).not.toContain(null);

  budget.release(a);

  for (const admitted of waiting) await admitted;
  expect(budget.reserve(b, 50)).toBeNull();
  expect(budget.reserve(c, 1)).not.toBeNull();
});

test("evicts an upload only if it is slow and keeps another waiting", () => {
  const { clock, budget, a, b } = setUp();
  void budget.reserve(a, 11);
  clock.advance(5_000);
  void budget.reserve(b, 11);
  void budget.reserve(a, 2 ** 20);
  clock.advance(5_000);
  expect(a.evict).not.toHaveBeenCalled();

  clock.advance(5_000);

  expect(a.evict).toHaveBeenCalledOnce();
});

test("callers within their share pass another caller's stalled uploads, up to a total limit", () => {
  const { budget, a, b } = setUp();
  void budget.reserve(a, 11);
  void budget.reserve(b, 10);
  const first = newUpload("bob");
  expect(budget.reserve(first, 2)).toBeNull();
  budget.release(first);

  const waits = ["ann", "bob", "bob", "cat", "dan"].map(
    (name) => budget.reserve(newUpload(name), 2) !== null,
  );

  expect(waits).toEqual([true, false, true, false, true]);
});

test("an upload waits for only one of another caller's stalled uploads", async () => {
  const { budget, a } = setUp();
  void budget.reserve(a, 11);
  void budget.reserve(newUpload(), 10);
  for (let i = 0; i < 20; i++) void budget.reserve(newUpload(), 1);
  const other = newUpload("bob");
  const admitted = budget.reserve(other, 3);

  budget.release(a);

  expect(await Promise.race([admitted, Promise.resolve("waiting")])).toBeUndefined();
  expect(budget.reserve(other, 50)).toBeNull();
});

test("a caller within its share takes freed reserve before an earlier upload of the largest caller", async () => {
  const { budget, a, b, c } = setUp();
  const [bob, cat, dan] = [newUpload("bob"), newUpload("cat"), newUpload("dan")];
  for (const [upload, sizeBytes] of [
    [a, 11],
    [b, 10],
    [bob, 2],
    [cat, 2],
    [c, 1],
  ] as const)
    void budget.reserve(upload, sizeBytes);
  const admitted = budget.reserve(dan, 2);
  expect(admitted).not.toBeNull();

  budget.release(bob);

  expect(await Promise.race([admitted, Promise.resolve("waiting")])).toBeUndefined();
});

test("the invariants hold after each step, and every upload completes", async () => {
  const steps = fc.array(fc.tuple(fc.nat(7), fc.constantFrom(1, 2, 3, 6, 11, "release" as const)), {
    minLength: 30,
    maxLength: 60,
  });
  let waitCount = 0;
  const property = fc.property(steps, async (plan) => {
    const { budget } = setUp();
    const uploads = Array.from({ length: 8 }, (_, at) => ({
      ...newUpload(`caller${at % 3}`),
      state: "idle",
    }));
    const step = async (upload: (typeof uploads)[number], action: number | "release"): Promise<void> => {
      if (upload.state === "waiting") return;
      if (action === "release") {
        if (upload.state === "reading") budget.release(upload);
        upload.state = "idle";
      } else {
        const granted = budget.reserve(upload, action);
        upload.state = granted === null ? "reading" : "waiting";
        if (granted !== null) waitCount++;
        void granted?.then(() => (upload.state = "reading"));
      }
      budget.checkInvariants();
      await Promise.resolve();
    };

    for (const [at, action] of plan) await step(uploads[at]!, action);
    for (const _ of uploads) for (const upload of uploads) await step(upload, "release");

    expect(uploads.filter(({ state }) => state !== "idle")).toEqual([]);
  });
  await fc.assert(property, { seed: 1, numRuns: 200 });
  expect(waitCount).toBeGreaterThan(0);
});
