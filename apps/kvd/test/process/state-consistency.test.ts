// Conditions, directories and times to live, written through all members while some are killed and start again from their
// snapshots: these hold the same as one that has lived through all of it, and who watched has missed nothing.

import { expect, test } from "vitest";
import { startCluster } from "./harness/cluster.ts";
import { keys, put } from "./harness/keys.ts";
import type { Member } from "./harness/member.ts";
import { until } from "./harness/until.ts";

const SOON = ["--snapshot-count", "20"];
const TIMEOUT_MS = 120_000;
const PATIENCE_MS = 2_000;
/** A member that has missed something waits for what comes never. */
const WATCH_MS = 90_000;

type Write = readonly [method: string, path: string, form?: Readonly<Record<string, string>>];

/** Each changes what the next one finds, or what expires before it. `#` is another number each time. */
const WRITES: readonly Write[] = [
  ["PUT", "/lock", { value: "a", ttl: "1", prevExist: "false" }],
  ["PUT", "/lease/#", { value: "b", ttl: "2" }],
  ["PUT", "/dir/file", { value: "b", ttl: "2" }],
  ["PUT", "/dir/file", { ttl: "2", refresh: "true", prevExist: "true" }],
  ["PUT", "/dir", { dir: "true", ttl: "1", prevExist: "true" }],
  ["PUT", "/lock", { value: "c", prevValue: "a", ttl: "1" }],
  ["POST", "/queue", { value: "d" }],
  ["PUT", "/_hidden/file", { value: "e", ttl: "1" }],
  ["DELETE", "/lock?prevValue=c"],
  ["PUT", "/leases/#", { dir: "true", ttl: "1" }],
  ["PUT", "/dir/other/file", { value: "f" }],
  ["DELETE", "/queue?recursive=true"],
];

/** One write after the other, each through the next member. */
class Writer {
  answeredCount = 0;
  isStopped = false;
  readonly #done: Promise<void>;

  constructor(members: readonly Member[]) {
    this.#done = this.#run(members);
  }

  more(count: number): Promise<true> {
    const wanted = this.answeredCount + count;
    return until("more writes", () => (this.answeredCount >= wanted ? true : null), { timeoutMs: 60_000 });
  }

  stop(): Promise<void> {
    this.isStopped = true;
    return this.#done;
  }

  async #run(members: readonly Member[]): Promise<void> {
    for (let n = 0; !this.isStopped; n++) {
      const [method, path, form] = WRITES[n % WRITES.length] ?? ["GET", "/"];
      const url = members[n % members.length]?.clientUrl ?? "";
      const options = { timeoutMs: PATIENCE_MS, ...(form === undefined ? {} : { form }) };
      const answer = await keys(method, url, path.replace("#", `${n}`), options).catch(() => null);
      if (answer !== null) this.answeredCount++;
    }
  }
}

/** All events from an index to the one of `lastKey`, each asked for at the next member. */
async function follow(members: readonly Member[], from: number, lastKey: string): Promise<readonly string[]> {
  const events: string[] = [];
  const end = performance.now() + WATCH_MS;
  for (let [n, next] = [0, from]; performance.now() < end; n++) {
    const url = members[n % members.length]?.clientUrl ?? "";
    const path = `/?wait=true&recursive=true&waitIndex=${next}`;
    const answer = await keys("GET", url, path, { timeoutMs: PATIENCE_MS }).catch(() => null);
    if (answer === null || answer.status >= 500) continue;
    const { action, node } = answer.body;
    events.push(`${node?.modifiedIndex} ${action} ${node?.key} ${node?.value}`);
    if (node === undefined || node.key === lastKey) return events;
    next = node.modifiedIndex + 1;
  }
  return events;
}

test(
  "members that were killed hold what the others hold, and watches from one to the other miss nothing",
  { timeout: TIMEOUT_MS },
  async () => {
    await using cluster = await startCluster(3, { flagsOf: () => SOON });
    const { members } = cluster;
    const [witness, ...victims] = members;
    if (witness === undefined) throw new Error("no members");
    const { modifiedIndex: first } = await put(witness.clientUrl, "/first", "1");
    const watches = [members, members.toReversed()].map((order) => follow(order, first, "/last"));
    const writer = new Writer(members);

    for (const victim of victims) {
      await writer.more(30);
      await victim.crash();
      await writer.more(10);
      await victim.start(SOON);
    }
    await writer.more(30);
    await writer.stop();
    await put(witness.clientUrl, "/last", "1");

    const [events, same] = await Promise.all(watches);
    expect(events?.length).toBeGreaterThan(40);
    expect(events?.at(-1)).toContain("/last");
    expect(same).toStrictEqual(events);
    await until("equal trees", async () => {
      const answers = await Promise.all(
        members.map(({ clientUrl }) => keys("GET", clientUrl, "/?recursive=true&sorted=true")),
      );
      const [one, ...rest] = answers.map(({ body, etcdIndex }) => JSON.stringify([body, etcdIndex]));
      return rest.every((tree) => tree === one) ? true : null;
    });
  },
);
