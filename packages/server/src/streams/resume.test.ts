import { expect, test, vi } from "vitest";
import { brief, TestMember } from "../../test/support/streams.ts";
import { findChange } from "./unchanged.ts";
import { brief as briefV3, create, prefix, V3Member } from "../../test/support/v3-watch.ts";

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
  expect(matches.mock.calls.length).toBeLessThan(10);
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

/** Returns a member whose log has three changes of `app-a` among 25,000 of its neighbours, and counts the events read. */
function busyMember(): { member: V3Member; readCount: () => number } {
  const member = new V3Member();
  for (let round = 0; round < 3; round++) {
    member.put("/app-a/key");
    member.put(Array.from({ length: 5_000 }, (_, at) => `/app-b/${at}`));
    for (let at = 0; at < 3_500; at++) member.put(`/app-c${at % 100}`);
  }
  const { changes } = member.store;
  const from = changes.from.bind(changes);
  let count = 0;
  vi.spyOn(changes, "from").mockImplementation(function* (since) {
    for (const event of from(since)) {
      count++;
      yield event;
    }
  });
  return { member, readCount: () => count };
}

test.each<[string, (member: V3Member) => Promise<unknown>, unknown]>([
  [
    "a resumed stream",
    async (member) => (await member.watch(["/app-a"], { from: 1 }).until("progress")).slice(0, -1).map(brief),
    [1, 8_502, 17_003].map((index) => `changes c1-${index} /app-a/key`),
  ],
  [
    "a resumed v3 watch of a prefix that is not a directory",
    async (member) => {
      const client = member.open();
      await client.request(create(prefix("/app-a"), { startRevision: 1 }));
      return (await client.sync()).flatMap((response) => briefV3(response).split(" ").slice(1));
    },
    ["+/app-a/key", "+/app-a/key", "+/app-a/key"],
  ],
  [
    "a page of a listing",
    async ({ store }) => {
      const search = findChange(store, {
        hidden: false,
        path: "/1/app-a",
        recursive: true,
        since: 17_003,
        through: store.index,
      });
      for (let step = search.next(); ; step = search.next()) if (step.done === true) return step.value;
    },
    null,
  ],
])("%s reads no unrelated event once the log is indexed", async (_name, read, expected) => {
  const { member, readCount } = busyMember();
  expect(await read(member)).toEqual(expected);
  const firstCount = readCount();
  expect(firstCount).toBeLessThan(1.05 * member.store.index);
  expect(await read(member)).toEqual(expected);
  expect(readCount() - firstCount).toBeLessThan(50);
});

test("open watches continue while a member installs a level 3 snapshot", async () => {
  const [leader, follower] = [new V3Member(), new V3Member()];
  for (const member of [leader, follower]) member.put("/app/seen");
  const [stream, client] = [follower.watch(["/app"]), follower.open()];
  await stream.until("progress");
  await client.request(create(prefix("/app/")));
  leader.put("/app/missed");
  leader.fill("/other", 3_000);

  follower.restore(leader);

  expect(brief(await stream.next())).toBe("changes c1-2 /app/missed");
  expect(await client.next()).toMatch(/^0@\d+ \+\/app\/missed$/);
});
