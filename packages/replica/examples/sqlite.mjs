// A SQLite database as a persistent state machine. ../guide/sqlite.md shows how to run it.

import { randomUUID } from "node:crypto";
import { createReadStream, mkdirSync, renameSync, rmSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { backup, DatabaseSync } from "node:sqlite";
import { CommandError } from "@kv/replica";

// These result codes depend only on the command and the data: ERROR, FULL, TOOBIG, CONSTRAINT, MISMATCH and RANGE.
// Only COMMIT writes to the disk, so FULL from a statement means that AUTOINCREMENT is exhausted.
const REJECTED_CODES = new Set([1, 13, 18, 19, 20, 25]); // Others, such as IOERR, are local and stop the member.
const CORRUPT_VTAB = 267; // A full-text index disagrees with its table, as it does on every member.
// Other statements, such as COMMIT and PRAGMA, change state that no snapshot contains.
const ALLOWED = /^\s*(?:insert|replace|update|delete|select|with|alter|drop|create)\b/i;
// A deferred constraint would fail the COMMIT that many commands share. Receipts differ between members.
const FORBIDDEN = /\b(?:deferred|replica_receipts)\b/i;
// These functions can depend on the clock, randomness or the connection. Pass their values as parameters.
const NONDETERMINISTIC = `random randomblob changes total_changes last_insert_rowid current_date current_time
  current_timestamp date time datetime julianday unixepoch strftime timediff`.split(/\s+/);

/** @typedef {readonly [sql: string, ...parameters: (string | number | null)[]]} Statement */

export class SqliteMachine {
  #path;
  #db;
  #copying = Promise.resolve(0);
  #uncommitted = /** @type {(readonly Statement[])[]} */ ([]); // The commands in the open transaction.

  /** @param {string} dir Holds the database of one member. */
  constructor(dir) {
    this.#path = join(dir, "state.db");
    rmSync(`${this.#path}.tmp`, { recursive: true, force: true });
    mkdirSync(`${this.#path}.tmp`, { recursive: true });
    this.#db = open(this.#path);
  }

  appliedIndex() {
    return Number(this.#db.prepare("SELECT max(id) AS id FROM replica_receipts").get()?.id ?? 0);
  }

  /** @param {number} index */
  readReceipt(index) {
    const query = this.#db.prepare("SELECT text FROM replica_receipts WHERE id >= ? ORDER BY id LIMIT 1");
    return query.get(index)?.text?.toString();
  }

  /** @param {() => import("@kv/replica").Receipt} applyAll */
  transaction(applyAll) {
    this.#db.exec("BEGIN");
    try {
      const { index, text, keepFrom } = applyAll();
      // Unlike `all`, `run` throws after a command has inserted a row ID above 2^53.
      this.#db.prepare("DELETE FROM replica_receipts WHERE id < ? OR id >= ?").all(keepFrom, index);
      this.#db.prepare("INSERT INTO replica_receipts VALUES (?, ?)").all(index, text);
      this.#db.exec("COMMIT");
    } finally {
      this.#uncommitted = [];
      if (this.#db.isTransaction) this.#db.exec("ROLLBACK");
    }
  }

  /** Runs all statements or none, and returns the rows of each. @param {readonly Statement[]} statements */
  apply(statements) {
    if (!Array.isArray(statements)) throw new CommandError("a command is a list of statements");
    this.#db.exec("SAVEPOINT command");
    try {
      const rows = statements.map((statement) => run(this.#db, statement));
      if (this.#db.prepare("SELECT 1 FROM temp.sqlite_schema").get() !== undefined)
        throw new CommandError("snapshots do not contain temporary tables, views or triggers");
      this.#db.exec("RELEASE command");
      this.#uncommitted.push(statements);
      return rows;
    } catch (error) {
      // Some errors, as from INSERT OR ROLLBACK, also undo the earlier commands of the transaction.
      const isUndone = !this.#db.isTransaction;
      this.#db.exec(isUndone ? "BEGIN" : "ROLLBACK TO command; RELEASE command");
      if (isUndone) for (const statement of this.#uncommitted.flat()) run(this.#db, statement);
      const { errcode, code, message } = Object(error);
      const isRejected = REJECTED_CODES.has(errcode & 0xff) || errcode === CORRUPT_VTAB;
      if (!isRejected && code !== "ERR_OUT_OF_RANGE") throw error;
      throw new CommandError(message, { data: { errcode } });
    }
  }

  /** Runs a read-only query. Call `replica.read()` first to make it linearizable. @param {Statement} statement */
  query(...statement) {
    this.#db.exec("PRAGMA query_only = ON");
    using cleanup = new DisposableStack();
    cleanup.defer(() => this.#db.exec("PRAGMA query_only = OFF"));
    return run(this.#db, statement);
  }

  async *snapshot() {
    const reader = new DatabaseSync(this.#path, { readOnly: true });
    const copy = join(`${this.#path}.tmp`, randomUUID());
    // The first query fixes the transaction's view, so the copy excludes the commands that follow.
    reader.exec("BEGIN; SELECT count(*) FROM sqlite_schema");
    try {
      await (this.#copying = backup(reader, copy, { rate: 4096 }).finally(() => reader.close()));
      yield* createReadStream(copy, { highWaterMark: 1024 * 1024 });
    } finally {
      await rm(copy, { force: true });
    }
  }

  /** Replaces the database atomically. @param {AsyncIterable<Uint8Array>} chunks */
  async restoreStream(chunks) {
    const received = join(`${this.#path}.tmp`, randomUUID());
    await writeFile(received, chunks, { flush: true });
    await Promise.allSettled([this.#copying]);
    this.#db.exec("PRAGMA journal_mode = DELETE"); // The old database's WAL would corrupt the new one.
    this.#db.close();
    renameSync(received, this.#path);
    this.#db = open(this.#path);
  }

  [Symbol.dispose]() {
    this.#db.close();
  }
}

/** @param {string} path */
function open(path) {
  const db = new DatabaseSync(path);
  // A commit needs no fsync. After a power loss, the replica applies the lost transactions again.
  db.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL");
  db.exec("PRAGMA cache_spill = OFF; PRAGMA temp_store = MEMORY"); // See REJECTED_CODES.
  db.exec("CREATE TABLE IF NOT EXISTS replica_receipts (id INTEGER PRIMARY KEY, text TEXT)");
  for (const name of NONDETERMINISTIC)
    db.function(name, { varargs: true }, () => {
      throw new CommandError(`${name}() is not deterministic`);
    });
  return db;
}

/** @param {DatabaseSync} db @param {Statement} statement */
function run(db, statement) {
  const [sql, ...parameters] = Array.isArray(statement) ? statement : [];
  if (typeof sql !== "string" || !ALLOWED.test(sql) || FORBIDDEN.test(sql))
    throw new CommandError("a statement is [sql, ...parameters], and this SQL is not allowed");
  if (parameters.length > 32_766) throw new CommandError("too many parameters"); // They could overflow the stack.
  if (!parameters.every((value) => value === null || typeof value === "string" || typeof value === "number"))
    throw new CommandError("a parameter is a string, a number or null");
  const prepared = db.prepare(sql);
  if (prepared.sourceSQL.trim() !== sql.trim()) throw new CommandError("pass one statement at a time");
  // node:sqlite binds a number as REAL, and a bigint as INTEGER.
  return prepared.all(...parameters.map((value) => (Number.isSafeInteger(value) ? BigInt(value) : value)));
}
