// Runs the SQLite example at a small size.

import { execFile } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { checkMachine } from "@kv/raft/testing";
import { expect, test } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import { contentHash } from "../examples/content-hash.mjs";
import { SqliteMachine, type Statement } from "../examples/sqlite.mjs";
import { Site } from "./cluster.test.support.ts";

const EXAMPLE = new URL("../examples/sqlite.mjs", import.meta.url);
const CREATE: Statement = ["CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, value)"];

/** Applies commands in one transaction, and returns the last one's result. */
function commit(machine: SqliteMachine, ...commands: (readonly Statement[])[]): unknown {
  let result: unknown;
  machine.transaction(() => {
    for (const command of commands) result = machine.apply(command);
    return { index: 1, text: "", keepFrom: 1 };
  });
  return result;
}

test("the example has at most 150 lines", () => {
  expect(readFileSync(EXAMPLE, "utf8").split("\n").length).toBeLessThanOrEqual(150);
});

test("the guide's program grows, replaces the leader, backs up and restores with equal hashes", async () => {
  const guide = readFileSync(new URL("../guide/sqlite.md", import.meta.url), "utf8");
  let program = /```js\n([^]*?)```/
    .exec(guide)![1]!
    .replace("@kv/replica", new URL("../src/index.ts", import.meta.url).href)
    .replaceAll('from "./', `from "${new URL(".", EXAMPLE).href}`);
  for (const [port] of program.matchAll(/\b710\d\b/g))
    program = program.replace(` ${port}`, ` ${await freePort()}`);

  const args = ["--conditions=@kv/source", "--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: new Site().root });

  expect(stdout).toMatch(/^b (100 [0-9a-f]{64})\nc \1\nd \1\ne \1\n$/);
});

test("passes checkMachine", async () => {
  const { root } = new Site();

  const machine = await checkMachine({
    machine: (name) => new SqliteMachine(join(root, name)),
    command: (random): Statement[] => [CREATE, ["INSERT INTO t VALUES (?, ?)", random(30), random(100)]],
    state: contentHash,
    rounds: 6,
  });

  expect(machine.query("SELECT * FROM t").length).toBeGreaterThan(10);
});

test("binds whole numbers as integers", () => {
  const machine = new SqliteMachine(new Site().root);
  commit(machine, [["CREATE TABLE u (a TEXT, b TEXT)"], ["INSERT INTO u VALUES (?, ?)", 12345, 1.5]]);

  expect(machine.query("SELECT * FROM u WHERE a = ?", 12345)).toEqual([{ a: "12345", b: "1.5" }]);
});

test("rejects the removal of a row that a full-text index lacks", () => {
  const machine = new SqliteMachine(new Site().root);
  commit(machine, [CREATE, ["CREATE VIRTUAL TABLE words USING fts5(value, content=t)"]]);

  expect(() =>
    commit(machine, [["INSERT INTO words (words, rowid, value) VALUES ('delete', 1, 'a')"]]),
  ).toThrow(expect.objectContaining({ code: "E_COMMAND" }));
});

test("writes nothing before COMMIT, so that a full disk cannot look like a rejection", () => {
  const { root } = new Site();
  const machine = new SqliteMachine(root);
  commit(machine, [CREATE]);
  const sizes = () => readdirSync(root).map((name) => statSync(join(root, name)).size);
  const before = sizes();

  expect(() => commit(machine, [["INSERT INTO t VALUES (1, zeroblob(2e7))"]], [["SELECT FROM"]])).toThrow(
    "syntax",
  );
  expect(sizes()).toEqual(before);
});

test.for<unknown>([
  ["SELECT ?", ...Array.from({ length: 500_000 }, () => 1)],
  null,
  ["COMMIT"],
  ["CREATE TEMP TABLE u (a)"],
  ["CREATE TABLE temp.u (a)"],
  ["CREATE /* comment */ TEMP VIEW u AS SELECT 1"],
  ["CREATE TABLE u (a REFERENCES t DEFERRABLE INITIALLY DEFERRED)"],
  ["DROP TABLE replica_receipts"],
  ["INSERT INTO full VALUES (NULL)"],
  ["SELECT FROM"],
  ["SELECT 1; SELECT 2"],
  ["SELECT ?", 1, 2],
  ["SELECT ?", true],
  ["SELECT random()"],
  ["SELECT 9223372036854775807"],
  ["INSERT INTO t VALUES (1, CURRENT_TIMESTAMP)"],
  ["INSERT OR ROLLBACK INTO t VALUES (1, 1), (1, 1)"],
])("rejects invalid statement %#, and keeps the other commands of the transaction", (statement) => {
  const machine = new SqliteMachine(new Site().root);
  commit(machine, [
    ["CREATE TABLE full (id INTEGER PRIMARY KEY AUTOINCREMENT)"],
    ["INSERT INTO full VALUES (9223372036854775807)"],
  ]);

  machine.transaction(() => {
    machine.apply([CREATE, ["INSERT INTO t VALUES (7, 'before')"]]);
    expect(() => machine.apply([["INSERT INTO t VALUES (8, 'rejected')"], statement as Statement])).toThrow(
      expect.objectContaining({ code: "E_COMMAND" }),
    );
    machine.apply([["INSERT INTO t VALUES (9, 'after')"]]);
    return { index: 2, text: "", keepFrom: 1 };
  });

  expect(machine.query("SELECT value FROM t")).toEqual([{ value: "before" }, { value: "after" }]);
});
