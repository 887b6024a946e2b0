import { Message, MessageType, parseNodeId } from "@kv/raft";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { CommitNotices } from "../src/commit-notices.ts";

const PEERS = ["b", "c"].map((id) => parseNodeId(id));

function setUp() {
  const sent: Message[] = [];
  const deferred: (() => void)[] = [];
  const notices = new CommitNotices(
    { send: (messages) => void sent.push(...messages) },
    { defer: (callback) => void deferred.push(callback) },
  );
  const iterate = () => deferred.splice(0).forEach((callback) => callback());
  return { notices, sent, deferred, iterate };
}

function messageOf(kind: string, to: (typeof PEERS)[number], commit: number): Message {
  const message = new Message(kind === "heartbeat" ? MessageType.Heartbeat : MessageType.App, to);
  message.commit = commit;
  if (kind === "entries") message.entries = [{ term: 1, index: 1, type: 0, data: null }];
  return message;
}

test("only empty appends wait, and each peer gets its latest append last, within three iterations", async () => {
  const step = fc.tuple(
    fc.constantFrom("empty", "entries", "heartbeat", "iterate"),
    fc.constantFrom(...PEERS),
  );
  const property = fc.property(fc.array(step, { minLength: 10 }), (steps) => {
    const { notices, sent, deferred, iterate } = setUp();
    const given: Message[] = [];
    for (const [commit, [kind, to]] of steps.entries()) {
      if (kind === "iterate") {
        iterate();
        continue;
      }
      const message = messageOf(kind, to, commit);
      given.push(message);
      notices.send([message]);
      expect(sent.includes(message)).toBe(kind !== "empty");
    }
    for (let n = 0; n < 3; n++) iterate();

    expect(deferred).toEqual([]);
    for (const peer of PEERS) {
      const commitsIn = (messages: Message[]) =>
        messages
          .filter(({ type, to }) => type === MessageType.App && to === peer)
          .map(({ commit }) => commit);
      const commits = commitsIn(sent);
      expect(commits).toEqual([...new Set(commits)].toSorted((a, b) => a - b));
      expect(commits.at(-1)).toBe(commitsIn(given).at(-1));
    }
  });
  await fc.assert(property);
});

test("entries that follow within two iterations replace the empty append", () => {
  const { notices, sent, iterate } = setUp();
  const entries = messageOf("entries", PEERS[0], 1);

  notices.send([messageOf("empty", PEERS[0], 1)]);
  iterate();
  iterate();
  notices.send([entries]);
  iterate();

  expect(sent).toEqual([entries]);
});
