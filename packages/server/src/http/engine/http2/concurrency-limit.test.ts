import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { EAGER_BACKLOG_BYTES, uploadBacklog } from "../../../memory/upload-budget.ts";
import { ManualClock } from "../../../../test/support/manual-clock.ts";
import { Deadlines } from "../kv/deadlines.ts";
import { ConcurrencyLimit } from "./concurrency-limit.ts";
import { ACTIVE_CALLS } from "./limits.ts";

const MIN = 8;

const shareOf = (count: number) => Math.round(ACTIVE_CALLS.pool / count);

/** A client that obeys the announced limit. */
class Connection {
  announced = MIN;
  active = 0;
  parked = 0;
  readonly limit: ConcurrencyLimit;

  constructor(clock = new ManualClock()) {
    this.limit = new ConcurrencyLimit(MIN, new Deadlines(clock), (count) => (this.announced = count));
    onTestFinished(() => this.limit.close());
  }

  /** Opens as many calls as it may. */
  fill(): void {
    for (; this.active + this.parked < this.announced; this.active++) this.limit.onOpened();
    this.limit.update();
  }

  finish(count = this.active): void {
    for (const rest = this.active - count; this.active > rest; this.active--) this.limit.onClosed(false);
  }

  park(): void {
    for (; this.active > 0; this.active--, this.parked++) this.limit.onParked();
  }

  cancelParked(): void {
    for (; this.parked > 0; this.parked--) this.limit.onClosed(true);
    this.limit.update();
  }
}

function burst(connections: readonly Connection[]): number[] {
  for (let round = 0; round < 12; round++)
    for (const step of ["finish", "fill"] as const) for (const connection of connections) connection[step]();
  return connections.map(({ active }) => active);
}

test("parked calls never block a connection, and never widen its allowance", () => {
  fc.assert(
    fc.property(
      fc.array(fc.constantFrom("fill", "finish", "park", "cancelParked"), { size: "medium" }),
      (steps) => {
        const connection = new Connection();
        for (const step of steps) {
          connection[step]();
          expect(connection.announced - connection.parked).toBeGreaterThanOrEqual(MIN / 2);
          expect(connection.announced - connection.parked).toBeLessThanOrEqual(1.25 * ACTIVE_CALLS.pool);
        }
        connection.limit.close();
      },
    ),
  );
});

test("busy connections share the pool, and one that is idle or closed returns its share", () => {
  const clock = new ManualClock();
  const [first, idle, closed] = [new Connection(), new Connection(clock), new Connection()];

  expect(burst([first]).map(shareOf)).toEqual([1]);
  expect(burst([first, idle, closed]).map(shareOf)).toEqual([3, 3, 3]);
  idle.finish();
  for (let i = 0; i < 12; i++) clock.advance(250);
  closed.limit.close();

  expect(idle.announced).toBe(MIN);
  expect(burst([first]).map(shareOf)).toEqual([1]);
});

test("the allowance grows only after a call has ended, and while few uploads are pending", () => {
  const connection = new Connection();
  for (let i = 0; i < 3; i++) connection.fill();
  expect(connection.announced).toBe(MIN);

  uploadBacklog.add("other", EAGER_BACKLOG_BYTES + 1);
  onTestFinished(() => uploadBacklog.add("other", -EAGER_BACKLOG_BYTES - 1));
  expect(burst([connection])).toEqual([MIN]);
});

test("the allowance shrinks to what a slow member completes in two seconds", () => {
  const clock = new ManualClock();
  const connection = new Connection(clock);
  burst([connection]);

  for (let i = 0; i < 12; i++) {
    connection.finish(5);
    connection.fill();
    clock.advance(250);
  }

  expect(connection.announced).toBe(40);
});
