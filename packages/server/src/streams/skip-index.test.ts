import { expect, test, vi } from "vitest";
import { SkipIndex } from "./skip-index.ts";
import { brief, TestMember } from "./streams.test.support.ts";

const HISTORY_BYTES = 32 * 1024 * 1024;

test("a resumed stream gets the same events as a scan of the whole log", async () => {
  const member = new TestMember(HISTORY_BYTES);
  const long = `/${"x".repeat(600)}`;
  const keys = ["/a/b/c", "/a/b/d", "/a/_e", "/ab", `${long}/f/g`];
  for (const [n, key] of [...keys, ...keys].entries()) {
    member.fill("/other", 250 + 61 * n);
    member.setAll(["/other/first", key, "/other/last"]);
  }
  for (const directory of ["/a", long]) {
    member.fill("/other", 600);
    member.delete(directory);
  }
  member.fill("/other", 600);
  const { changes } = member.store;
  for (const key of [...keys, "/a", "/a/b", long, "/other/last"]) {
    const expected = [...changes.from(1)]
      .filter((event) => changes.matches(event, `/1${key}`, true))
      .map(({ groupThrough, node }) => `changes c1-${groupThrough} ${node.key.slice(2)}`);
    const events = await member.watch([key], { from: 1 }).until("progress");
    expect(events.slice(0, -1).map(brief)).toEqual(expected);
  }
});

test("a resumed stream compares few of the events that do not concern it", async () => {
  const member = new TestMember(HISTORY_BYTES);
  member.fill("/other", 10_000);
  member.set("/quiet/a");
  member.fill("/other", 10_000);
  await member.watch(["/first"], { from: 1 }).until("progress");
  const matches = vi.spyOn(member.store.changes, "matches");
  expect(await member.watch(["/quiet"], { from: 1 }).until("progress")).toHaveLength(2);
  expect(matches.mock.calls.length).toBeLessThan(2_000);
});

test.each([true, false])(
  "forgets the history from before a rewind (a stream is open: %s)",
  async (isOpen) => {
    const member = new TestMember(HISTORY_BYTES);
    member.fill("/other", 900);
    const first = member.watch(["/a"], { from: 1 });
    await first.until("progress");
    if (!isOpen) await first.stream.return?.();
    const earlier = new TestMember();
    earlier.set("/b");
    earlier.fill("/other", 600);
    member.restore(earlier);
    expect(brief(await member.watch(["/b"], { from: 1 }).next())).toBe("changes c1-1 /b");
  },
);

test("does not read a very large group, and lets no watch skip it", () => {
  const member = new TestMember(HISTORY_BYTES);
  member.set("/a");
  member.setAll(Array.from({ length: 5_000 }, (_, at) => `/large/${at}`));
  const index = new SkipIndex(member.store.changes);
  expect(index.extend(5_001) + index.extend(5_001)).toBe(1);
  expect(index.nextRange(["/1/large/7"], 2)).toEqual({ from: 2, through: 5_001 });
});
