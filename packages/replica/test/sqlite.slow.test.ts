// Runs the SQLite example at a small size.

import { execFile } from "node:child_process";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { checkMachine } from "@kv/raft/testing";
import { expect, test } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import { SqliteMachine, type Statement } from "../examples/sqlite.mjs";
import { Site } from "./cluster.test.support.ts";

const EXAMPLE = new URL("../examples/sqlite.mjs", import.meta.url);
const CREATE: Statement = ["CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, value)"];

test("the example has at most 150 lines", () => {
  expect(readFileSync(EXAMPLE, "utf8").split("\n").length).toBeLessThanOrEqual(150);
});

test("the guide's program grows, replaces the leader, backs up and restores with equal hashes", async () => {
  const guide = readFileSync(new URL("../guide/sqlite.md", import.meta.url), "utf8");
  let program = /```js\n([^]*?)```/
    .exec(guide)![1]!
    .replace("@kv/replica", new URL("../src/index.ts", import.meta.url).href)
    .replace("./sqlite.mjs", EXAMPLE.href);
  for (const [port] of program.matchAll(/\b700\d\b/g))
    program = program.replace(` ${port}`, ` ${await freePort()}`);

  const args = ["--conditions=@kv/source", "--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: new Site().root });

  expect(stdout).toMatch(/^b (100 [0-9a-f]{64})\nc \1\nd \1\ne \1\n$/);
});

test("passes checkMachine", async () => {
  const { root } = new Site();
  let count = 0;

  const machine = await checkMachine({
    machine: () => new SqliteMachine(join(root, String(count++))),
    command: (random): Statement[] => [CREATE, ["INSERT INTO t VALUES (?, ?)", random(30), random(100)]],
    state: (one) => one.contentHash(),
    strict: true,
    rounds: 6,
  });

  expect(machine.query("SELECT * FROM t").length).toBeGreaterThan(10);
});

test("binds whole numbers as integers", () => {
  const machine = new SqliteMachine(new Site().root);
  machine.apply([["CREATE TABLE u (a TEXT, b TEXT)"], ["INSERT INTO u VALUES (?, ?)", 12345, 1.5]]);

  expect(machine.query("SELECT * FROM u WHERE a = ?", 12345)).toEqual([{ a: "12345", b: "1.5" }]);
});

test("rejects the removal of a row that a full-text index lacks", () => {
  const machine = new SqliteMachine(new Site().root);
  machine.apply([CREATE, ["CREATE VIRTUAL TABLE words USING fts5(value, content=t)"]]);

  expect(() =>
    machine.apply([["INSERT INTO words (words, rowid, value) VALUES ('delete', 1, 'a')"]]),
  ).toThrow(expect.objectContaining({ code: "E_COMMAND" }));
});

test("rejects an insert after AUTOINCREMENT is exhausted", () => {
  const machine = new SqliteMachine(new Site().root);
  machine.apply([["CREATE TABLE u (id INTEGER PRIMARY KEY AUTOINCREMENT)"]]);

  expect(() => machine.apply([["INSERT INTO u VALUES (9223372036854775807), (NULL)"]])).toThrow(
    expect.objectContaining({ code: "E_COMMAND" }),
  );
  expect(machine.apply([["INSERT INTO u VALUES (NULL) RETURNING id"]])).toEqual([[{ id: 1 }]]);
});

test("writes nothing before COMMIT, so that a full disk cannot look like a rejection", () => {
  const { root } = new Site();
  const machine = new SqliteMachine(root);
  machine.apply([CREATE]);
  const sizes = () => readdirSync(root).map((name) => statSync(join(root, name)).size);
  const before = sizes();

  expect(() => machine.apply([["INSERT INTO t VALUES (1, zeroblob(2e7))"], ["SELECT FROM"]])).toThrow(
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
  ["SELECT FROM"],
  ["SELECT 1; SELECT 2"],
  ["SELECT ?", 1, 2],
  ["SELECT ?", true],
  ["SELECT random()"],
  ["SELECT 9223372036854775807"],
  ["INSERT INTO t VALUES (1, CURRENT_TIMESTAMP)"],
  ["INSERT OR ROLLBACK INTO t VALUES (1, 1), (1, 1)"],
])("rejects invalid statement %# and rolls back", (statement) => {
  const machine = new SqliteMachine(new Site().root);

  expect(() => machine.apply([CREATE, statement as Statement])).toThrow(
    expect.objectContaining({ code: "E_COMMAND" }),
  );
  expect(machine.query("SELECT * FROM sqlite_schema")).toEqual([]);
});
