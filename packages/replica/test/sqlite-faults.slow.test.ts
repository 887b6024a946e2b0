// Transfers money in the SQLite example under faults. Each transfer must apply once, and all databases must be equal.

import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { cpSync, renameSync, rmSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { TestCluster } from "@kv/raft/testing";
import { expect, onTestFinished, test } from "vitest";
import { contentHash } from "../examples/content-hash.mjs";
import { SqliteMachine, type Statement } from "../examples/sqlite.mjs";
import { CommandError, RaftError } from "../src/index.ts";
import { PATIENT, Site } from "./cluster.test.support.ts";

const SETUP: Statement[] = [
  ["CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER CHECK (balance >= 0))"],
  ["CREATE TABLE transfers (position INTEGER PRIMARY KEY, number INTEGER)"],
  ["INSERT INTO accounts VALUES (0, 100), (1, 100), (2, 100)"],
];
const AUDIT: Statement[] = [
  ["SELECT position, number FROM transfers ORDER BY number"],
  ["SELECT sum(balance) AS total FROM accounts"],
];

/** Some of the amounts are overdrafts. */
function transfer(number: number): Statement[] {
  const amount = (number * 37) % 150;
  return [
    ["INSERT INTO transfers (number) VALUES (?) RETURNING position, number", number],
    ["UPDATE accounts SET balance = balance + ? WHERE id = ?", amount, (number + 1) % 3],
    ["UPDATE accounts SET balance = balance - ? WHERE id = ?", amount, number % 3],
  ];
}

/** Returns what `AUDIT` must find after transfers with these results. */
function auditFor(results: readonly unknown[]): unknown {
  expect(results).toContain("rejected");
  return [results.flatMap((result) => (Array.isArray(result) ? result[0] : [])), [{ total: 300 }]];
}

test.for([1, 2, 3])("simulated power losses cut both the WAL and SQLite's own (seed %i)", async (seed) => {
  const { root } = new Site();
  const cluster = new TestCluster<readonly Statement[], unknown, SqliteMachine>({
    machine: (name) => new SqliteMachine(join(root, name)),
    state: contentHash,
    snapshotEntries: 25,
    seed,
  });
  // Keeps the files as they are before SQLite closes them, without the end of its WAL, which has had no fsync.
  const losePower = (id: string, keptShare: number): void => {
    const [dir, image] = [join(root, id), join(root, "image")];
    cpSync(dir, image, { recursive: true });
    cluster.crash(id);
    rmSync(dir, { recursive: true });
    renameSync(image, dir);
    const wal = join(dir, "state.db-wal");
    truncateSync(wal, Math.floor(statSync(wal).size * keptShare));
  };
  const send = async (id: string, number: number): Promise<unknown> => {
    try {
      return await cluster.propose(id, transfer(number), { ...PATIENT, requestId: `t${number}` });
    } catch (error) {
      if (error instanceof CommandError) return "rejected";
      if (error instanceof RaftError && error.code === "E_UNKNOWN") return "unknown";
      throw error;
    }
  };
  await cluster.propose("1", SETUP, PATIENT);
  const results: unknown[] = [];

  for (let round = 0; round < 10; round++) {
    const numbers = Array.from({ length: 9 }, (_, i) => results.length + i);
    const attempts = Promise.all(numbers.map((number) => send(cluster.ids[number % 3]!, number)));
    await cluster.run(2 + ((round * seed * 7) % 40));
    for (const [i, id] of cluster.ids.entries())
      if (round % 2 === 0 || i === round % 3) losePower(id, [1, 0.9, 0.6, 0][(round + i + seed) % 4]!);
    cluster.heal();
    const first = await attempts;
    const retries = await Promise.all(numbers.map((number) => send(cluster.ids[(number + 1) % 3]!, number)));
    expect(retries).toEqual(first.map((result, i) => (result === "unknown" ? retries[i] : result)));
    results.push(...retries);
  }

  for (const id of cluster.ids)
    expect(await Promise.all(results.map((_, number) => send(id, number)))).toEqual(results);
  expect(await cluster.propose("1", AUDIT)).toEqual(auditFor(results));
  await cluster.converge();
});

/** A process of bank-member.test.support.mjs. */
class Member {
  readonly #child: ChildProcess;
  readonly #waiting = new Map<unknown, PromiseWithResolvers<unknown>>();
  readonly #started: Promise<unknown>;
  #callCount = 0;

  constructor(...args: string[]) {
    const file = join(import.meta.dirname, "bank-member.test.support.mjs");
    this.#child = fork(file, args, { execArgv: ["--conditions=@kv/source"] });
    this.#started = this.#response("started");
    this.#child.on("message", ([key, value]: unknown[]) => this.#waiting.get(key)!.resolve(value));
    this.#child.on("exit", () => {
      for (const { reject } of this.#waiting.values()) reject(new Error("the member has exited"));
    });
    onTestFinished(() => this.kill());
  }

  async call(name: string, ...args: unknown[]): Promise<unknown> {
    await this.#started;
    this.#child.send([++this.#callCount, name, ...args]);
    return this.#response(this.#callCount);
  }

  send(number: number): Promise<unknown> {
    return this.call("propose", transfer(number), `t${number}`);
  }

  async kill(): Promise<void> {
    if (this.#child.kill("SIGKILL")) await once(this.#child, "exit");
  }

  #response(key: unknown): Promise<unknown> {
    return this.#waiting.set(key, Promise.withResolvers()).get(key)!.promise;
  }
}

test("processes are killed during transfers, and a member is replaced", { timeout: 300_000 }, async () => {
  const site = new Site();
  const ids = ["a", "b", "c"];
  const urls = JSON.stringify(await site.addresses(ids));
  const members = ids.map((id) => new Member(site.root, id, urls));
  await members[0]!.call("propose", SETUP, "setup");
  const results: unknown[] = [];

  for (const [round, victims] of [[0], [0, 1, 2], [2], [1]].entries()) {
    await Promise.all(members.map((member) => member.call("ready")));
    const numbers = Array.from({ length: 30 }, (_, i) => results.length + i);
    const attempts = numbers.map((number) => members[number % 3]!.send(number));
    const settled = Promise.allSettled(attempts);
    await attempts[0];
    await Promise.all(victims.map((i) => members[i]!.kill()));
    const isReplaced = round === 2;
    if (isReplaced) {
      await members[0]!.call("remove", "c");
      site.wipe("c");
    }
    for (const i of victims) members[i] = new Member(site.root, ids[i]!, urls, isReplaced ? "join" : "");
    const retries = await Promise.all(numbers.map((number) => members[(number + 1) % 3]!.send(number)));
    const first = await settled;
    expect(retries).toEqual(first.map((one, i) => (one.status === "fulfilled" ? one.value : retries[i])));
    results.push(...retries);
  }

  for (const member of members)
    expect(await Promise.all(results.map((_, number) => member.send(number)))).toEqual(results);
  expect(await members[0]!.call("propose", AUDIT, "audit")).toEqual(auditFor(results));
  expect(new Set(await Promise.all(members.map((member) => member.call("hash")))).size).toBe(1);
});
