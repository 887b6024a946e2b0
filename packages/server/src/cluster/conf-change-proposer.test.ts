import { ConfChangeType, type ConfChange } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { SubmitOutcome } from "@kv/raft/node";
import { beforeEach, expect, test } from "vitest";
import { IdGenerator } from "../requests/id-generator.ts";
import { ManualClock } from "../testing/manual-clock.ts";
import { Membership } from "./membership.ts";

let clock: ManualClock;
let term: number;
let answer: SubmitOutcome;
let submitted: ConfChange[];
let membership: Membership;

beforeEach(() => {
  clock = new ManualClock();
  term = 2;
  answer = "ok";
  submitted = [];
  membership = new Membership({
    ids: new IdGenerator(parseNodeId("1"), 0),
    timeoutMs: 7_000,
    submit: (change) => {
      if (answer === "ok") submitted.push(change);
      return answer;
    },
    term: () => term,
    after: (delayMs, callback) => clock.after(delayMs, callback),
  });
});

function remove(): Promise<unknown> {
  return membership.change(ConfChangeType.RemoveNode, parseNodeId("a"), null).then(
    () => "done",
    (error: unknown) => error,
  );
}

function settleLast(): void {
  membership.settle(submitted.at(-1)?.id ?? "", null);
}

test("a change that is asked for while there is no leader waits for one", async () => {
  answer = "dropped";
  const outcome = remove();
  clock.advance(3_000);
  answer = "ok";
  clock.advance(1_000);

  expect(submitted).toHaveLength(1);
  settleLast();
  expect(await outcome).toBe("done");
});

test("a change that is lost with its leader is proposed again, once, when the next term has begun", async () => {
  const outcome = remove();
  membership.termBegan(2);
  clock.advance(1_000);
  expect(submitted).toHaveLength(1);

  term = 3;
  membership.termBegan(3);
  membership.termBegan(3);

  expect(submitted).toHaveLength(2);
  expect(submitted[1]).toStrictEqual(submitted[0]);
  settleLast();
  expect(await outcome).toBe("done");
  membership.termBegan(4);
  expect(submitted).toHaveLength(2);
});

test("a removal of which the leader has made nothing is asked for again until it is applied", async () => {
  const outcome = remove();
  clock.advance(1_500);
  expect(submitted).toHaveLength(2);
  expect(submitted[1]).toStrictEqual(submitted[0]);

  settleLast();
  clock.advance(3_000);

  expect(submitted).toHaveLength(2);
  expect(await outcome).toBe("done");
});

test("other addresses are asked for once: somebody else may have changed them since", async () => {
  const outcome = membership.change(ConfChangeType.UpdateNode, parseNodeId("a"), null);
  clock.advance(5_000);

  expect(submitted).toHaveLength(1);
  settleLast();
  await outcome;
});

test("a change that the driver gives back is proposed again", () => {
  void remove();
  membership.returned(submitted);
  clock.advance(100);

  expect(submitted).toHaveLength(2);
});

test("a change that may be in a snapshot is not proposed again: its outcome is unknown", async () => {
  const outcome = remove();
  membership.replacedThrough(2);
  membership.termBegan(3);
  clock.advance(7_000);

  expect(submitted).toHaveLength(1);
  expect(await outcome).toMatchObject({ code: "E_TIMEOUT" });
});

test("changes go one after the other: the leader makes nothing of a second one before the first is applied", async () => {
  const outcomes = [remove(), remove(), remove()];
  clock.advance(1_000);
  expect(submitted).toHaveLength(1);

  for (const count of [2, 3]) {
    settleLast();
    clock.advance(1);
    expect(submitted).toHaveLength(count);
  }
  settleLast();

  expect(await Promise.all(outcomes)).toStrictEqual(["done", "done", "done"]);
});

test("a change whose turn never came is not proposed after its client has gone", async () => {
  const outcomes = [remove(), remove()];
  clock.advance(7_000);
  await Promise.all(outcomes);
  clock.advance(1_000);

  expect(new Set(submitted.map(({ id }) => id)).size).toBe(1);
});
