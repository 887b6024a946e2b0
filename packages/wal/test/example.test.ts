// Runs examples/store.mts as real processes that are killed, replaced and restarted, and checks that every
// member ends up with every acknowledged write.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer as createHttpServer } from "node:http";
import * as os from "node:os";
import * as path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterEach, beforeEach, expect, test } from "vitest";
import { freePort } from "../../../scripts/support/free-port.mjs";

const EXAMPLE = path.join(import.meta.dirname, "../examples/store.mts");
/** Allows for starting a dozen processes on a busy machine. */
const TEST_TIMEOUT_MS = 240_000;
/** More than twice the example's snapshot interval. */
const MANY_WRITES = 250;
const CONCURRENCY = 50;

interface Status {
  readonly leader: string;
  readonly appliedIndex: number;
  readonly voters: readonly string[];
}

let directory = "";
const addresses = new Map<string, string>();
const processes = new Map<string, ChildProcess>();
/** The keys of acknowledged writes. Each key's value is its own name. */
const written: string[] = [];

beforeEach(async () => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-example-"));
  await move("1", "2", "3", "4");
});

afterEach(async () => {
  await Promise.all([...processes.keys()].map(kill));
  fs.rmSync(directory, { recursive: true });
});

/** Assigns unused addresses to the given members. */
async function move(...ids: readonly string[]): Promise<void> {
  for (const id of ids) addresses.set(id, `http://127.0.0.1:${await freePort()}`);
}

const listOf = (...ids: readonly string[]): string[] => ids.map((id) => `${id}=${addresses.get(id)}`);

async function start(id: string, ...list: readonly string[]): Promise<void> {
  const args = [
    "--conditions=@kv/source",
    EXAMPLE,
    id,
    addresses.get(id)!,
    path.join(directory, id),
    ...list,
  ];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  processes.set(id, child);
  await Promise.race([once(child.stdout, "data"), once(child, "close")]);
  expect(child.exitCode).toBeNull();
}

/** Kills a member with SIGKILL. */
async function kill(id: string): Promise<void> {
  const child = processes.get(id);
  processes.delete(id);
  if (child === undefined || child.exitCode !== null) return;
  const closed = once(child, "close");
  child.kill("SIGKILL");
  await closed;
}

/** Sends a request and returns the response body, or null if it fails. */
async function send(id: string, what: string, method = "GET", body?: string): Promise<string | null> {
  const init = body === undefined ? { method } : { method, body };
  try {
    const response = await fetch(`${addresses.get(id)}/${what}`, init);
    const text = await response.text();
    return response.ok ? text : null;
  } catch {
    return null; // the process is not running
  }
}

/** Polls until the result is accepted. The test timeout bounds the wait. */
async function until<Result>(
  get: () => Promise<Result>,
  isRight: (result: Result) => boolean,
): Promise<Result> {
  for (;;) {
    const result = await get();
    if (isRight(result)) return result;
    await delay(20);
  }
}

async function statusOf(id: string): Promise<Status | null> {
  const text = await send(id, "status");
  return text === null ? null : (JSON.parse(text) as Status);
}

async function leaderAsSeenBy(id: string, not = "0"): Promise<string> {
  const status = await until(
    () => statusOf(id),
    (one) => one !== null && one.leader !== "0" && one.leader !== not,
  );
  return status!.leader;
}

async function write(id: string, key: string): Promise<void> {
  await until(
    () => send(id, `keys/${key}`, "PUT", key),
    (result) => result !== null,
  );
  written.push(key);
}

async function readAll(id: string): Promise<Record<string, string>> {
  const text = await until(
    () => send(id, "keys/"),
    (result) => result !== null,
  );
  return JSON.parse(text!) as Record<string, string>;
}

async function writeMany(id: string, name: string, count: number): Promise<void> {
  for (let first = 0; first < count; first += CONCURRENCY) {
    await Promise.all(Array.from({ length: CONCURRENCY }, (_, i) => write(id, `${name}${first + i}`)));
  }
}

test(
  "keeps every acknowledged write while members are killed, added and removed",
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    await Promise.all(["1", "2", "3"].map((id) => start(id, ...listOf("1", "2", "3"))));
    const first = await leaderAsSeenBy("1");
    const [other = "", third = ""] = ["1", "2", "3"].filter((id) => id !== first);

    // Kill the leader during writes.
    const writing = writeMany(other, "a", 2 * CONCURRENCY);
    await until(
      async () => written.length,
      (count) => count > CONCURRENCY / 2,
    );
    await kill(first);
    await writing;
    expect(await leaderAsSeenBy(other, first)).not.toBe(first);

    // Compact the log before the old leader returns and a new member joins.
    await writeMany(other, "b", MANY_WRITES);
    await start(first);
    await start("4");
    expect(await send(other, "members/4", "PUT", "")).toBeNull(); // an empty address is rejected
    expect(
      await until(
        () => send(other, "members/4", "PUT", addresses.get("4")),
        (text) => text !== null,
      ),
    ).toBe("1 2 3 4\n");

    // Remove a member, which then exits.
    const removed = processes.get(third)!;
    const closed = once(removed, "close");
    await until(
      () => send(other, `members/${third}`, "DELETE"),
      (text) => text !== null,
    );
    await closed;
    expect(removed.exitCode).toBe(0);

    // Kill all members concurrently.
    const left = [first, other, "4"];
    await Promise.all(left.map(kill));
    await Promise.all(left.map((id) => start(id)));

    for (const id of left) {
      const values = await readAll(id);
      expect(written.filter((key) => values[key] !== key)).toEqual([]);
      expect((await statusOf(id))!.voters).toEqual(left.toSorted());
    }
    expect(fs.readdirSync(path.join(directory, "4/member/snap"))).not.toEqual([]);
  },
);

test(
  "finds members whose addresses change, one at a time or all together",
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    const all = ["1", "2", "3"];
    const firstList = listOf(...all);
    await Promise.all(all.map((id) => start(id, ...firstList)));
    await write("1", "before");
    for (const id of ["2", "3"]) {
      await kill(id);
      await move(id);
      await start(id, ...firstList);
      expect(await readAll(id)).toHaveProperty("before");
      const voters = await until(
        () => send("1", `members/${id}`, "PUT", addresses.get(id)),
        (text) => text !== null,
      );
      expect(voters).toBe("1 2 3\n");
    }

    // The member list is stale and the log is current.
    await Promise.all(all.map(kill));
    await Promise.all(["2", "3"].map((id) => start(id, ...firstList)));
    await write("2", "between");

    // The log is stale and the member list is current.
    await Promise.all(all.map(kill));
    await move(...all);
    await Promise.all(all.map((id) => start(id, ...listOf(...all))));
    await write("3", "after");
    for (const id of all) expect(Object.keys(await readAll(id))).toEqual(["before", "between", "after"]);

    const elsewhere = await fetch(`${addresses.get("1")}/raft/5707e/2`, { method: "POST" });
    expect(elsewhere.status).toBe(421);
  },
);

test(
  "a member that was removed while offline exits when it restarts",
  { timeout: TEST_TIMEOUT_MS },
  async () => {
    const list = listOf("1", "2", "3");
    await Promise.all(["1", "2", "3"].map((id) => start(id, ...list)));
    await write("1", "before");
    await kill("3");
    await until(
      () => send("1", "members/3", "DELETE"),
      (text) => text !== null,
    );
    await writeMany("1", "after", MANY_WRITES); // compacts the removal into a snapshot
    await Promise.all(["1", "2"].map(kill));
    await Promise.all(["1", "2"].map((id) => start(id, ...list)));

    await start("3", ...list);

    const removed = processes.get("3")!;
    if (removed.exitCode === null) await once(removed, "close");
    expect(removed.exitCode).toBe(0);
  },
);

test("sends one request at a time to a slow member", { timeout: TEST_TIMEOUT_MS }, async () => {
  const senders = new Map<unknown, number>();
  let maxConcurrent = 0;
  const slow = createHttpServer((request, response) => {
    const sender = request.headers["x-address"];
    const count = (more: number): number =>
      senders.set(sender, (senders.get(sender) ?? 0) + more).get(sender)!;
    maxConcurrent = Math.max(maxConcurrent, count(1));
    request.resume();
    setTimeout(() => {
      count(-1);
      response.writeHead(204).end();
    }, 300);
  });
  await once(slow.listen(Number(new URL(addresses.get("3")!).port), "127.0.0.1"), "listening");
  await Promise.all(["1", "2"].map((id) => start(id, ...listOf("1", "2", "3"))));

  await writeMany("1", "a", CONCURRENCY);
  await delay(1_000); // heartbeats are sent every 50 ms

  slow.close();
  expect(maxConcurrent).toBe(1);
});
