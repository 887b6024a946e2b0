import { beforeEach, describe, expect, test } from "vitest";
import { WriteBatcher } from "./write-batcher.ts";

/** Enough responses for at least one to be sampled. */
const MANY = 40;

let batcher: WriteBatcher;
let departed: string[];

beforeEach(() => {
  batcher = new WriteBatcher();
  departed = [];
});

function iteration(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

function response(name: string): boolean {
  const mustWait = batcher.countResponse();
  if (mustWait) batcher.add({ flushBatch: () => departed.push(name) });
  return mustWait;
}

/** Runs one iteration with `count` responses and returns how many were deferred. */
async function iterationOf(count: number): Promise<number> {
  let waitingCount = 0;
  for (let n = 0; n < count; n++) if (response(`answer ${n}`)) waitingCount++;
  await iteration();
  return waitingCount;
}

async function becomeCrowd(): Promise<void> {
  await iterationOf(MANY);
  departed = [];
}

describe("responses", () => {
  test("are written immediately if each iteration has only one", async () => {
    for (let n = 0; n < 3 * MANY; n++) expect(await iterationOf(1)).toBe(0);
  });

  test("are deferred to the end of the iteration under load, and keep their order", async () => {
    await becomeCrowd();

    expect(response("first")).toBe(true);
    expect(response("second")).toBe(true);
    expect(departed).toEqual([]);
    await iteration();

    expect(departed).toEqual(["first", "second"]);
  });

  test("are written immediately again when the load drops", async () => {
    await becomeCrowd();

    expect(await iterationOf(2)).toBe(2);
    expect(await iterationOf(1)).toBe(0);
  });

  test("stay batched while each iteration has three", async () => {
    await becomeCrowd();

    for (let n = 0; n < 5; n++) expect(await iterationOf(3)).toBe(3);
  });
});

test("an added write is flushed at the end of the iteration regardless of load", async () => {
  batcher.add({ flushBatch: () => departed.push("stream") });
  expect(departed).toEqual([]);

  await iteration();

  expect(departed).toEqual(["stream"]);
});
