import { setImmediate } from "node:timers/promises";
import type { Message } from "@kv/raft";
import { expect, test } from "vitest";
import { MessageGate } from "./message-gate.ts";

function setUp() {
  const checks: ((hasPassed: boolean) => void)[] = [];
  const delivered: number[] = [];
  const gate = new MessageGate({
    check: () => new Promise((resolve) => void checks.push(resolve)),
    deliver: ({ index }) => void delivered.push(index),
    onError: (error) => expect.unreachable(String(error)),
  });
  const holds = (term: number, index: number) => gate.holds({ from: "1", term, index } as Message);
  const finishCheck = (hasPassed: boolean) => setImmediate(checks.shift()!(hasPassed));
  return { gate, holds, finishCheck, delivered };
}

test("delivers the newest 64 messages in order once their sender has passed", async () => {
  const { holds, finishCheck, delivered } = setUp();
  for (let index = 0; index < 100; index++) expect(holds(1, index)).toBe(true);

  await finishCheck(true);

  expect(delivered).toStrictEqual(Array.from({ length: 64 }, (_, i) => 36 + i));
  expect(holds(1, 100)).toBe(false);
});

test("checks again for a held message of a later term, and drops it if that check fails", async () => {
  const { gate, holds, finishCheck, delivered } = setUp();
  holds(1, 1);
  holds(2, 2);

  await finishCheck(true);
  await finishCheck(false);
  gate.open();

  expect(delivered).toStrictEqual([1]);
});

test.each([
  ["open", [1], false],
  ["close", [], true],
] as const)("%s takes effect during a check", async (method, expected, isHeld) => {
  const { gate, holds, finishCheck, delivered } = setUp();
  holds(1, 1);

  gate[method]();
  await finishCheck(true);

  expect([delivered, holds(2, 2)]).toStrictEqual([expected, isHeld]);
});
