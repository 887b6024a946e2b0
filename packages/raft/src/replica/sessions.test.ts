import { describe, expect, test } from "vitest";
import { id } from "../../test/support/cluster.ts";
import { decodeSnapshot, encodeSnapshot } from "./format.ts";
import { utf8 } from "./json.ts";
import { Membership } from "./membership.ts";
import { Sessions, type CommandId } from "./sessions.ts";

const nodeId = id("1");
const command = (fields: Partial<CommandId>): CommandId => ({
  nodeId,
  epoch: 1,
  sequence: 0,
  firstPending: 0,
  requestId: null,
  ...fields,
});
const OK = (): string => "{}";

function opened(): Sessions {
  const sessions = new Sessions();
  sessions.open(nodeId, 1, 77);
  return sessions;
}

async function snapshotOf(sessions: Sessions): Promise<Uint8Array> {
  let text = "";
  for await (const chunk of encodeSnapshot({ membership: new Membership(), sessions }, utf8("a\n\nb")))
    text += new TextDecoder().decode(chunk);
  return utf8(text);
}

describe("sessions", () => {
  test("keep only the outcomes in flight, and still ignore a late duplicate", () => {
    const sessions = opened();

    for (let i = 0; i < 100; i++)
      sessions.execute(command({ sequence: i, firstPending: Math.max(0, i - 1) }), OK);

    expect([...sessions.byMember.get(nodeId)!.outcomes.keys()]).toEqual([98, 99]);
    expect(sessions.execute(command({ sequence: 5 }), OK)).toBeNull();
  });

  test("ignore late entries from an earlier process run", () => {
    const sessions = opened();

    expect(sessions.open(nodeId, 2, 78)).toBe(true);

    expect([sessions.open(nodeId, 1, 77), sessions.open(nodeId, 2, 78)]).toEqual([false, false]);
    expect(sessions.execute(command({ epoch: 1 }), OK)).toBeNull();
  });

  test("evict the oldest request IDs beyond 65,536, in the same order after a snapshot", async () => {
    const sessions = opened();
    for (let i = 0; i < 65_540; i++) sessions.remember(`r${i}`, "{}");
    const restored = decodeSnapshot(await snapshotOf(sessions)).sessions;

    for (const one of [sessions, restored]) {
      one.remember("last", "{}");
      expect([one.requests.size, one.requests.has("r4"), one.requests.has("r5")]).toEqual([
        65_536,
        false,
        true,
      ]);
    }
  });

  test("evict the oldest request IDs if the results are large", () => {
    const sessions = opened();

    for (let i = 0; i < 20; i++) sessions.remember(`r${i}`, "x".repeat(3 * 1024 * 1024));

    expect([...sessions.requests.keys()]).toEqual(["r18", "r19"]);
  });
});

describe("snapshot format 1", () => {
  const STORED =
    '{"version":1,"members":[],"removed":[],"sessions":[["1",1,77,3]]}\n' +
    '["outcome","1",4,"{}"]\n["request","r","{}"]\n\na\n\nb';

  test("is written and read unchanged, apart from the optional firstNonce", async () => {
    const sessions = opened();
    sessions.execute(command({ sequence: 4, firstPending: 3, requestId: "r" }), OK);

    const decoded = decodeSnapshot(utf8(STORED));

    expect(await snapshotOf(sessions)).toEqual(utf8(STORED.replace("]]}", ']],"firstNonce":77}')));
    expect(await snapshotOf(decoded.sessions)).toEqual(utf8(STORED));
    expect(decoded.state).toEqual(utf8("a\n\nb"));
  });

  test("is distinguished from an unknown format", () => {
    expect(() => decodeSnapshot(utf8(STORED.replace(":1,", ":4,")))).toThrow("format 4 needs a newer");
  });
});
