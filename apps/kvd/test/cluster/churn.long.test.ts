// Replaces every member of a five-member cluster, and changes peer URLs, under a write load.

import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { join, leave, treeAt } from "../../../../testing/harness/cluster.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { memberIds, updatePeerUrl } from "../../../../testing/harness/members.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { WriteLoad } from "../../../../testing/harness/write-load.ts";

const SIZE = 5;
const TIMEOUT_MS = 180_000;
const WRITERS = 4;
const PAUSE_MS = 25;
const WRITES_BETWEEN = 40;
const CLEAN_EXIT = { code: 0, signal: null };

test(
  `loses no write while growing from 1 to ${SIZE} members and shrinking back under load`,
  { timeout: TIMEOUT_MS },
  async () => {
    await using stack = new AsyncDisposableStack();
    const all = await newMembers(stack, SIZE);
    const [first, ...others] = all;
    const load = await startWithLoad(first, all);

    const running = [first];
    for (const member of others) {
      await join(running, member);
      running.push(member);
      await load.more(WRITES_BETWEEN);
    }
    const last = others.at(-1) ?? first;
    await move(first, last);
    await load.more(WRITES_BETWEEN);

    // Remove the founding member first, while it is down and cannot learn of its removal.
    await first.crash();
    await load.more(WRITES_BETWEEN);
    await leave(others[0] ?? first, first);
    expect(await first.spawn().exit()).toStrictEqual(CLEAN_EXIT);
    await load.more(WRITES_BETWEEN);
    for (const member of others.slice(0, -1)) {
      await leave(last, member);
      expect(await member.process.exit()).toStrictEqual(CLEAN_EXIT);
      expect(await member.spawn().exit()).toStrictEqual(CLEAN_EXIT);
      await load.more(WRITES_BETWEEN);
    }
    await load.stop();

    expect([...(await memberIds(last.clientUrl)).keys()]).toEqual([last.name]);
    expect(await load.differences(last.clientUrl)).toStrictEqual([]);
  },
);

test(
  `members agree after ${SIZE} of ${SIZE} are killed, removed and replaced one by one`,
  { timeout: TIMEOUT_MS },
  async () => {
    await using stack = new AsyncDisposableStack();
    const all = await newMembers(stack, SIZE + SIZE);
    const running = all.slice(0, SIZE);
    await Promise.all(running.map((member) => member.start(initialCluster(running))));
    const load = new WriteLoad(
      all.map((member) => member.clientUrl),
      WRITERS,
      PAUSE_MS,
    );
    await load.more(WRITES_BETWEEN);

    for (const replacement of all.slice(SIZE)) {
      const [victim, ...rest] = running.splice(0);
      const [via] = rest;
      if (victim === undefined || via === undefined) throw new Error("no members");
      await victim.crash();
      await load.more(WRITES_BETWEEN);
      await leave(via, victim);
      await join(rest, replacement);
      running.push(...rest, replacement);
      await load.more(WRITES_BETWEEN);
    }
    await load.stop();

    const [first] = running;
    const { modifiedIndex } = await put(first?.clientUrl ?? "", "/last", "x");
    const trees = await Promise.all(running.map((member) => treeAt(member, modifiedIndex)));
    for (const tree of trees) expect(tree).toStrictEqual(trees[0]);
    for (const member of running) {
      expect(await load.differences(member.clientUrl), `seen by ${member.name}`).toStrictEqual([]);
    }
  },
);

async function newMembers(
  stack: AsyncDisposableStack,
  count: number,
): Promise<readonly [Member, ...Member[]]> {
  const first = stack.use(await newMember("m1"));
  const others: Member[] = [];
  for (let n = 2; n <= count; n++) others.push(stack.use(await newMember(`m${n}`)));
  return [first, ...others];
}

async function startWithLoad(first: Member, all: readonly Member[]): Promise<WriteLoad> {
  await first.start(initialCluster([first]));
  const load = new WriteLoad(
    all.map((member) => member.clientUrl),
    WRITERS,
    PAUSE_MS,
  );
  await load.more(WRITES_BETWEEN);
  return load;
}

/** Changes a member's peer URL through the members API, then restarts it on that URL. */
async function move(via: Member, member: Member): Promise<void> {
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  const peerUrl = `http://${host}:${port}`;
  const id = (await memberIds(via.clientUrl)).get(member.name) ?? "";
  await updatePeerUrl(via.clientUrl, id, peerUrl);
  await member.process.kill("SIGTERM");
  await member.start(["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl]);
}
