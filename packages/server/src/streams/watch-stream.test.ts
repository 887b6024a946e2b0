import { bytesToText } from "@kv/store";
import { describe, expect, it } from "vitest";
import { brief, TestMember, type StreamReader } from "../../test/support/streams.ts";

const MIB = 1024 * 1024;

async function briefs(reader: StreamReader, until = "progress"): Promise<string[]> {
  return (await reader.until(until)).map(brief);
}

/** Opens a stream and reads its first progress event. */
async function caughtUp(member: TestMember, ...args: Parameters<TestMember["watch"]>): Promise<StreamReader> {
  const reader = member.watch(...args);
  await reader.until("progress");
  return reader;
}

describe("a watch stream", () => {
  it("sends the backlog, a progress event, and then live events", async () => {
    const member = new TestMember();
    for (const key of ["/a/1", "/a/2", "/a/_hidden", "/b"]) member.set(key);
    const reader = member.watch(["/a"], { from: 2 });
    expect(await briefs(reader)).toEqual(["changes c1-2 /a/2", "progress c1-4"]);
    member.set("/a/2", "new");
    expect((await reader.next()).data).toEqual({
      index: 5,
      events: [
        {
          action: "set",
          node: { key: "/a/2", value: "new", modifiedIndex: 5, createdIndex: 5 },
          prevNode: { key: "/a/2", value: "v", modifiedIndex: 2, createdIndex: 2 },
        },
      ],
    });
  });

  it("sends the matching changes of a transaction as one event, each once", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a", "/a/x", "/c"]);
    member.setAll(["/a/x", "/b", "/c", "/d"]);
    expect(brief(await reader.next())).toBe("changes c1-4 /a/x /c");
  });

  it("reports the removal of an ancestor only if the key existed, and skips refreshes", async () => {
    const member = new TestMember();
    member.set("/a/other");
    member.delete("/a");
    member.set("/a/k");
    member.store.update("/1/a/k", { value: "", expiration: null, refresh: true });
    member.delete("/a");
    const reader = member.watch(["/a/k"], { from: 1, recursive: false });
    expect(await briefs(reader)).toEqual(["changes c1-3 /a/k", "changes c1-5 /a", "progress c1-5"]);
  });

  it.each([
    ["frame syntax", "a\n\nevent: closed\r\rid: 9\r\n\0\u2028", "value"],
    ["a large text", '"\n😀'.repeat(100_000), "value"],
    ["bytes", bytesToText(Buffer.from([0xff, 0x0a, 0x0a])), "valueBase64"],
    ["many bytes", bytesToText(Buffer.alloc(400_001, Buffer.from([0xff, 0xc3, 0xa9, 0x0a]))), "valueBase64"],
  ])("transmits a value with %s unchanged", async (_, value, field) => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    member.setAll(["/a/\n\n", '/a/,"value":""'], value);
    member.set("/a/last");
    const { event, data } = await reader.next();
    expect([event, data.events.length]).toEqual(["changes", 2]);
    const received = data.events[1].node[field];
    expect((field === "value" ? received : bytesToText(Buffer.from(received, "base64"))) === value).toBe(
      true,
    );
    expect(brief(await reader.next())).toBe("changes c1-3 /a/last");
  });

  it("lets a slow reader continue from the long history", async () => {
    const member = new TestMember(4 * MIB);
    const reader = await caughtUp(member, ["/a"]);
    member.fill("/a", 3_000);
    member.clock.advance(5_000);
    const events = await reader.until("progress");
    expect(events.map(({ data }) => data.index)).toEqual([
      ...Array.from({ length: 3_000 }, (_, i) => i + 1),
      3_000,
    ]);
  });

  it("sends a gap if the history has passed the reader, and counts a partly lost transaction as lost", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    member.setAll(["/a/1", "/a/2", "/a/3"]);
    member.set("/a/4");
    member.fill("/b", 997);
    expect(await reader.next()).toEqual({ event: "gap", id: "c1-3", data: { from: 1, through: 3 } });
    expect(await briefs(reader)).toEqual(["changes c1-4 /a/4", "progress c1-1001"]);
    expect(member.metrics.gaps).toBe(1);
  });

  it("makes progress after a gap while writes keep evicting events", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    member.fill("/a", 1_001);
    expect(brief(await reader.next())).toBe("gap c1-1");
    member.set("/a/more");
    expect(brief(await reader.next())).toBe("changes c1-2 /a/000001");
  });

  it("keeps up with more writes per event-loop iteration than fit into one chunk", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    const events = reader.until("closed");
    for (let iteration = 0; iteration < 5; iteration++) {
      member.fill("/a", 900);
      await new Promise(setImmediate);
    }
    member.hub.stop();
    expect((await events).filter(({ event }) => event === "changes")).toHaveLength(4_500);
  });

  it("has no gap after more unrelated writes than the history holds", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    member.fill("/b", 2_000);
    member.set("/a");
    expect(brief(await reader.next())).toBe("changes c1-2001 /a");
  });

  it("resumes a quiet stream on another member without a gap", async () => {
    // KV_CASES=all runs the full million.
    const total = process.env["KV_CASES"] === "all" ? 1_000_000 : 15_000;
    const [first, second] = [new TestMember(4 * MIB), new TestMember(4 * MIB)];
    const reader = await caughtUp(first, ["/a"]);
    let lastEventId = "";
    for (let written = 0; written < total; written += 5_000) {
      for (const member of [first, second]) member.fill("/b", 5_000);
      first.clock.advance(5_000);
      lastEventId = (await reader.next()).id;
    }
    second.set("/a");
    second.fill("/b", 5_000);
    expect(await briefs(second.watch(["/a"], { from: 1, lastEventId }))).toEqual([
      `changes c1-${total + 1} /a`,
      `progress c1-${total + 5_001}`,
    ]);
    expect(second.store.changes.startIndex).toBeGreaterThan(total / 2);
  }, 120_000);

  it("waits on a member that is behind, and sends no lower ID", async () => {
    const member = new TestMember();
    const reader = member.watch(["/a"], { lastEventId: "c1-2" });
    expect(brief(await reader.next())).toBe("comment");
    for (const key of ["/a/1", "/a/2", "/a/3"]) member.set(key);
    expect(brief(await reader.next())).toBe("changes c1-3 /a/3");
  });

  it.each(["c2-1", "nonsense", "c1-"])("treats the ID %s as a gap", async (lastEventId) => {
    const member = new TestMember();
    member.fill("/a", 2);
    const events = await member.watch(["/a"], { lastEventId }).until("progress");
    expect(events.map(({ data }) => data)).toEqual([{ from: 1, through: 2 }, { index: 2 }]);
  });

  it("shares the bytes of a batch among streams", async () => {
    const member = new TestMember();
    const readers = [await caughtUp(member, ["/a"]), await caughtUp(member, ["/a"])];
    const chunks = readers.map(({ stream }) => stream.next());
    member.fill("/a", 10);
    const [one, other] = await Promise.all(chunks);
    expect(one?.value).toBeInstanceOf(Uint8Array);
    expect(one?.value).toBe(other?.value);
  });
});

describe("a watch stream after a snapshot", () => {
  it("gets the missed events of all its keys in order", async () => {
    const [member, leader] = [new TestMember(), new TestMember()];
    const reader = await caughtUp(member, ["/a", "/b"]);
    for (const key of ["/b", "/x", "/a"]) leader.set(key);
    member.restore(leader);
    expect([brief(await reader.next()), brief(await reader.next())]).toEqual([
      "changes c1-1 /b",
      "changes c1-3 /a",
    ]);
  });

  it("gets a gap if the snapshot's history is too short, and continues", async () => {
    const [member, leader] = [new TestMember(MIB), new TestMember()];
    const reader = await caughtUp(member, ["/a"]);
    leader.set("/a/lost");
    leader.fill("/b", 1_000);
    member.restore(leader);
    expect(await briefs(reader)).toEqual(["gap c1-1", "progress c1-1001"]);
    member.set("/a/next");
    expect(brief(await reader.next())).toBe("changes c1-1002 /a/next");
  });

  it("keeps the long history if the snapshot continues it", async () => {
    const [member, leader] = [new TestMember(4 * MIB), new TestMember()];
    member.fill("/a", 1_500);
    leader.fill("/a", 2_200);
    member.restore(leader);
    const events = await member.watch(["/a"], { from: 1 }).until("progress");
    expect(events.slice(0, -1).map(({ data }) => data.index)).toEqual(
      Array.from({ length: 2_200 }, (_, i) => i + 1),
    );
  });

  it("gets a gap if the index has gone back", async () => {
    const [member, backup] = [new TestMember(), new TestMember()];
    member.fill("/a", 5);
    backup.fill("/a", 2);
    const reader = await caughtUp(member, ["/a"]);
    member.restore(backup);
    member.set("/b");
    expect(await briefs(reader)).toEqual(["gap c1-3", "progress c1-3"]);
    member.set("/a/new");
    expect(brief(await reader.next())).toBe("changes c1-4 /a/new");
  });
});

describe("a watch stream with initial=true", () => {
  it("starts with each node once, and sends no ID until the state is complete", async () => {
    const member = new TestMember();
    for (const key of ["/a/y", "/a/x", "/a/_h", "/b"]) member.set(key);
    const reader = member.watch(["/a", "/a/x", "/a/_h", "/missing"], { initial: true });
    expect(await briefs(reader)).toEqual(["reset", "nodes /a /a/x /a/y /a/_h", "progress c1-4"]);
  });

  it("sends only the key itself if the watch is not recursive", async () => {
    const member = new TestMember();
    member.fill("/a", 2_000);
    const reader = member.watch(["/a"], { initial: true, recursive: false });
    expect(await briefs(reader)).toEqual(["reset", "nodes /a", "progress c1-2000"]);
  });

  it("resumes without a reset, and resets instead of a gap", async () => {
    const member = new TestMember();
    member.set("/a/1");
    const reader = member.watch(["/a"], { initial: true, lastEventId: "c1-1" });
    expect(await briefs(reader)).toEqual(["progress c1-1"]);
    member.delete("/a/1");
    member.fill("/b", 1_000);
    expect(await briefs(reader)).toEqual(["reset", "nodes /a", "progress c1-1002"]);
  });

  it("sends a large state at one index while writes continue", async () => {
    const member = new TestMember();
    member.fill("/a", 5_000);
    const reader = member.watch(["/a"], { initial: true });
    await reader.until("nodes");
    member.delete("/a/004999");
    const rest = await reader.until("progress");
    expect(rest.at(-2)?.data.nodes.at(-1).key).toBe("/a/004999");
    expect(rest.at(-1)?.id).toBe("c1-5000");
    expect(brief(await reader.next())).toBe("changes c1-5001 /a/004999");
    expect(member.metrics.listings).toBe(0);
  });

  it("treats many small directories as one large state", async () => {
    const member = new TestMember();
    const keys = Array.from({ length: 8 }, (_, i) => `/d${i}`);
    for (const key of keys) member.fill(key, 1_000);
    const reader = member.watch(keys, { initial: true });
    await reader.until("reset");
    expect(member.metrics.listings).toBe(1);
    member.delete("/d7/000999");
    expect((await reader.until("progress")).flatMap(({ data }) => data.nodes ?? [])).toHaveLength(8_008);
  });

  it("waits for a listing slot, which a stalled reader loses after 60 s", async () => {
    const member = new TestMember();
    member.fill("/a", 3_000);
    const stalled = Array.from({ length: 16 }, () => member.watch(["/a"], { initial: true }));
    await Promise.all(stalled.map((reader) => reader.next()));
    const waiting = member.watch(["/a"], { initial: true });
    expect(brief(await waiting.next())).toBe("comment");
    expect(member.metrics).toMatchObject({ listings: 16, listingsWaiting: 1 });
    member.clock.advance(60_000);
    expect((await waiting.until("progress")).at(-1)?.id).toBe("c1-3000");
    expect((await stalled[0]?.until("closed"))?.at(-1)?.data).toEqual({ reason: "slow-reader" });
  });
});

describe("closing a watch stream", () => {
  it.each([
    ["unauthorized", (member: TestMember) => member.clock.advance(5_000)],
    ["stopping", (member: TestMember) => member.hub.stop()],
    [
      "no-leader",
      (member: TestMember) => {
        member.currentOutage = "no-leader";
        member.clock.advance(250);
      },
    ],
  ])("sends the reason %s and releases everything", async (reason, cause) => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"], { authorize: () => Promise.resolve("unauthorized") });
    cause(member);
    expect((await reader.until("end")).map(({ data }) => data)).toEqual([{ reason }, null]);
    expect([member.metrics.streams, member.store.stats().watchers, member.clock.timerCount]).toEqual([
      0, 0, 0,
    ]);
  });

  it("does not complete a partly sent frame", async () => {
    const member = new TestMember();
    const reader = await caughtUp(member, ["/a"]);
    member.set("/a", "x".repeat(MIB));
    await reader.stream.next();
    member.hub.stop();
    expect(await reader.stream.next()).toEqual({ done: true, value: undefined });
  });
});

/** Loses indexes 2 to 5, which include a transaction with a small change, and the first rewrites from 7 on. */
function memberWithLostValues(): TestMember {
  const member = new TestMember(4 * MIB);
  member.store.limitHistory(4 * MIB);
  const large = "x".repeat(MIB / 2);
  member.set("/web/a");
  member.set("/batch/state", large);
  member.setAll(["/web/b", "/batch/state"]);
  member.set("/batch/state", large);
  member.set("/batch/small");
  for (let n = 0; n < 10; n++) member.set("/batch/state", large);
  member.set("/web/c");
  return member;
}

describe("after large values have been dropped", () => {
  it("sends gaps for their whole groups, between the other events", async () => {
    const member = memberWithLostValues();
    const events = await member.watch(["/web", "/batch"], { from: 1 }).until("progress");
    expect(events.slice(0, 5).map(brief)).toEqual([
      "changes c1-1 /web/a",
      "gap c1-5",
      "changes c1-6 /batch/small",
      "gap c1-12",
      "changes c1-13 /batch/state",
    ]);
    expect([events[1]!.data.from, events[3]!.data.from, member.metrics.gaps]).toEqual([2, 7, 2]);
    expect(events[4]!.data.events[0].prevNode.value).toHaveLength(MIB / 2);
  });

  it("sends no gap to a stream of other keys", async () => {
    expect(await briefs(memberWithLostValues().watch(["/web"], { from: 1 }))).toEqual([
      "changes c1-1 /web/a",
      "changes c1-4 /web/b",
      "changes c1-17 /web/c",
      "progress c1-17",
    ]);
  });

  it("sends the state instead of a gap if the client wants it", async () => {
    const events = await memberWithLostValues()
      .watch(["/web", "/batch"], { from: 1, initial: true })
      .until("progress");
    const types = events.map(({ event }) => event).filter((type) => type !== "nodes");
    expect([types, events.at(-1)!.id]).toEqual([["changes", "reset", "progress"], "c1-17"]);
  });
});
