// Streams that resume from before the change log.

import { describe, expect, test, vi } from "vitest";
import { WatchFilterType } from "../entries/v3/watch-messages.ts";
import { brief as briefEvent } from "../../test/support/streams.ts";
import { brief, create, prefix, V3Member } from "../../test/support/v3-watch.ts";

function newMember(): V3Member {
  const member = new V3Member(0);
  member.store.limitHistory(400_000);
  return member;
}

function wrap(member: V3Member): void {
  for (let count = 0; count < 1_500; count++) member.set("/noise");
}

/** Returns what a new v3 watch receives. */
async function resume(member: V3Member, ...request: Parameters<typeof create>): Promise<string> {
  const client = member.open();
  client.send(create(...request), create("/unused"));
  const responses = (await client.sync()).filter(({ created }) => !created);
  return responses.map((response) => brief(response).replaceAll(/^\S+ (canceled )?|=\d+/g, "")).join(" ");
}

async function stream(member: V3Member, keys: readonly string[], from: number): Promise<string> {
  const events = await member.watch(keys, { from }).until("progress");
  return events
    .slice(0, -1)
    .map((event) => briefEvent(event).replace(/ c1-\d+/, ""))
    .join(" ");
}

describe.each([false, true])("after the log has wrapped (from a snapshot: %s)", (isRestored) => {
  const source = newMember();
  source.put("/a/1"); // 1
  source.put("/a/1"); // 2
  source.put(["/b/1", "/b/2"]); // 4
  source.del("/b/1"); // 5
  wrap(source);
  source.put("/a/1");
  source.fill("/noisy", 600);
  const member = isRestored ? newMember() : source;
  if (isRestored) member.restore(source);

  test.each([
    ["/absent/", 1, false, ""],
    ["/a/", 3, true, "+/a/1(v)"],
    ["/a/", 2, false, "+/a/1 +/a/1"],
    ["/a/", 2, true, "compacted"],
    ["/a/", 1, false, "compacted"],
    ["/b/", 6, true, ""],
    ["/b/", 5, false, "-/b/1"],
    ["/b/", 5, true, "compacted"],
    ["/b/", 4, false, "compacted"],
    ["/b/2", 4, true, "+/b/2"],
  ])("a watch of %s from %i (previous values: %s) gets %j", async (key, startRevision, prevKv, expected) => {
    expect(await resume(member, prefix(key), { startRevision, prevKv })).toBe(expected);
  });

  test.each([
    [prefix("/a/"), 1, ""],
    ["/a/1", 2, ""],
    [prefix("/b/"), 4, "compacted"],
    ["/b/1", 5, "-/b/1"],
  ])("a watch for deletes of %j from %i gets %j", async (key, startRevision, expected) => {
    expect(await resume(member, key, { startRevision, filters: [WatchFilterType.NOPUT] })).toBe(expected);
  });

  test.each([
    [["/absent"], 1, ""],
    [["/a"], 3, "changes /a/1"],
    [["/a"], 2, "gap changes /a/1"],
    [["/a", "/b"], 6, "changes /a/1"],
    [["/a", "/b"], 5, "gap changes /a/1"],
  ])("a stream of %j from %i gets %j", async (keys, from, expected) => {
    expect(await stream(member, keys, from)).toBe(expected);
  });
});

test("open watches on quiet keys outlast a snapshot from the leader that skips changes", async () => {
  const [leader, follower] = [newMember(), newMember()];
  for (const member of [leader, follower]) member.put(["/quiet/a", "/busy/a"]);
  const [client, reader] = [follower.open(), follower.watch(["/quiet"])];
  await client.request(create(prefix("/quiet/")), create(prefix("/busy/")));
  await reader.until("progress");
  wrap(leader);
  leader.del("/busy/a");
  wrap(leader);

  follower.restore(leader);
  const revision = follower.put("/quiet/b");

  const { startIndex } = follower.store.changes;
  expect((await client.sync()).map(brief).toSorted()).toEqual([
    `0@${revision} +/quiet/b`,
    `1@0 canceled compacted=${startIndex}`,
  ]);
  expect(briefEvent(await reader.next())).toBe(`changes c1-${revision} /quiet/b`);
});

test("streams that resume together share one search, but not its verdict", async () => {
  const member = newMember();
  member.fill("/d", 5_000);
  wrap(member);
  const lookups = vi.spyOn(member.store.changes.tombstones, "evicted");

  const results = await Promise.all(
    [5_001, 5_002, 5_001, 4_999].flatMap((from) => [
      resume(member, prefix("/d/"), { startRevision: from }),
      stream(member, ["/d"], from),
    ]),
  );

  expect(results).toEqual(["", "", "", "", "", "", "compacted", "gap"]);
  expect(lookups.mock.calls.length).toBeLessThanOrEqual(3);
});

test.each([-1, 0, 1])(
  "every kind of reader gets a delete at offset %i from the start of the log, or its loss",
  async (offset) => {
    const member = newMember();
    member.put(["/d/a", "/d/b"]);
    wrap(member);
    const revision = member.del("/d/a");
    while (member.store.changes.startIndex + offset < revision) member.set("/noise");
    expect(member.store.changes.startIndex + offset).toBe(revision);

    for (const key of ["/d/a", prefix("/d/")])
      for (const filters of [[], [WatchFilterType.NOPUT]])
        expect(await resume(member, key, { startRevision: 3, filters })).toBe(
          offset < 0 ? "compacted" : "-/d/a",
        );
    expect(await stream(member, ["/d"], 3)).toBe(offset < 0 ? "gap" : "changes /d/a");
  },
);
