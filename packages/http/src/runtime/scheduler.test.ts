import { setImmediate as nextIteration } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ACCEPT_SLICE_MS, Scheduler, TaskQueue, UNTIMED_MS, WORK_SLICE_MS } from "./scheduler.ts";

let nowMs: number;
let scheduler: Scheduler;
let ran: string[];

beforeEach(() => {
  nowMs = 0;
  scheduler = new Scheduler(() => nowMs);
  ran = [];
});

afterEach(async () => {
  do await nextIteration();
  while (!scheduler.mayRun());
});

function enqueue(queue: TaskQueue, names: Iterable<string>, costMs: number): void {
  for (const name of names)
    scheduler.enqueue(queue, () => {
      ran.push(name);
      nowMs += costMs;
    });
}

async function acceptFor(iterations: number): Promise<void> {
  for (let i = 0; i < iterations; i++) {
    scheduler.recordAccept();
    await nextIteration();
  }
}

test("admits work until the iteration has used its slice", async () => {
  expect(scheduler.mayRun()).toBe(true);
  nowMs += WORK_SLICE_MS;
  expect(scheduler.mayRun()).toBe(false);

  await nextIteration();
  nowMs += UNTIMED_MS;
  expect(scheduler.mayRun()).toBe(true);
});

test("divides a slice equally between queues", async () => {
  enqueue(new TaskQueue({ order: "fifo" }), "abc", WORK_SLICE_MS / 2);
  enqueue(new TaskQueue({ order: "fifo" }), "123", WORK_SLICE_MS / 4);

  await nextIteration();
  expect(ran.join("")).toBe("a12");
  expect(scheduler.mayRun()).toBe(false);
});

test("counts the microtasks of a task against the slice", async () => {
  const queue = new TaskQueue({ order: "fifo" });
  scheduler.enqueue(queue, () => queueMicrotask(() => queueMicrotask(() => (nowMs += WORK_SLICE_MS))));
  enqueue(queue, "a", 0);

  await nextIteration();
  expect(ran).toEqual([]);
  await nextIteration();
  expect(ran).toEqual(["a"]);
});

test("alternates between the newest and the oldest task", async () => {
  enqueue(new TaskQueue({ order: "both-ends" }), "abcdef", WORK_SLICE_MS / 4);

  await nextIteration();
  expect(ran.join("")).toBe("faeb");
  await nextIteration();
  expect(ran.join("")).toBe("faebdc");
});

test("does not delay work for a single connection", async () => {
  await acceptFor(1);
  expect(scheduler.mayRun()).toBe(true);
});

test("holds requests and deferred jobs until the listen backlog is empty", async () => {
  await acceptFor(2);
  expect(scheduler.mayRun()).toBe(false);
  enqueue(new TaskQueue({ order: "fifo" }), ["request"], 0);
  scheduler.defer(() => ran.push("job"));

  await acceptFor(10);
  expect(ran).toEqual([]);
  await nextIteration();
  expect(ran).toEqual(["request", "job"]);
  expect(scheduler.mayRun()).toBe(true);
});

test("keeps serving requests if connections never stop arriving", async () => {
  await acceptFor(2);
  enqueue(new TaskQueue({ order: "fifo" }), "abc", WORK_SLICE_MS);

  for (const expected of ["a", "ab"]) {
    nowMs += ACCEPT_SLICE_MS;
    await acceptFor(3);
    expect(ran.join("")).toBe(expected);
  }
});
