import { ConfChangeType, type ConfChange } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { SubmitOutcome } from "@kv/raft/node";
import { beforeEach, expect, test } from "vitest";
import { IdGenerator } from "./id-generator.ts";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { ConfChangeProposer } from "./conf-change-proposer.ts";

let clock: ManualClock;
let term: number;
let answer: SubmitOutcome;
let submitted: ConfChange[];
let membership: ConfChangeProposer;

beforeEach(() => {
  clock = new ManualClock();
  term = 2;
  answer = "ok";
  submitted = [];
  membership = new ConfChangeProposer({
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

test("a change waits until there is a leader", async () => {
  answer = "dropped";
  const outcome = remove();
  clock.advance(3_000);
  answer = "ok";
  clock.advance(1_000);

  expect(submitted).toHaveLength(1);
  settleLast();
  expect(await outcome).toBe("done");
});

test("a change lost with its leader is proposed once more in the next term", async () => {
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

test("a removal that the leader drops is retried until it is applied", async () => {
  const outcome = remove();
  clock.advance(1_500);
  expect(submitted).toHaveLength(2);
  expect(submitted[1]).toStrictEqual(submitted[0]);

  settleLast();
  clock.advance(3_000);

  expect(submitted).toHaveLength(2);
  expect(await outcome).toBe("done");
});

test("a peer URL update is not retried, because it could undo a later update", async () => {
  const outcome = membership.change(ConfChangeType.UpdateNode, parseNodeId("a"), null);
  clock.advance(5_000);

  expect(submitted).toHaveLength(1);
  settleLast();
  await outcome;
});

test("a change that the raft node returns is proposed again", () => {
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

test("changes are serialized, because the leader drops a change while another is pending", async () => {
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

test("a queued change is not proposed after it has timed out", async () => {
  const outcomes = [remove(), remove()];
  clock.advance(7_000);
  await Promise.all(outcomes);
  clock.advance(1_000);

  expect(new Set(submitted.map(({ id }) => id)).size).toBe(1);
});

test("a change that the leader dropped is not repeated if its recheck fails", async () => {
  const error = new Error("quorum loss");
  const recheck = (): Promise<void> | null => (submitted.length === 0 ? null : Promise.reject(error));
  const outcome = membership.change(ConfChangeType.RemoveNode, parseNodeId("a"), null, recheck);
  clock.advance(2_000);

  expect(submitted).toHaveLength(1);
  await expect(outcome).rejects.toBe(error);
});

test("a change is proposed only after its recheck passes", async () => {
  const checks = [Promise.resolve()];
  const outcome = membership.change(
    ConfChangeType.RemoveNode,
    parseNodeId("a"),
    null,
    () => checks.pop() ?? null,
  );
  await Promise.resolve();
  expect(submitted).toHaveLength(0);

  clock.advance(1_000);
  expect(submitted).toHaveLength(1);
  settleLast();
  await outcome;
});
