// A SQLite database as a replicated state machine.
// ../guide/sqlite.md shows how to run it.

import { createHash } from "node:crypto";
import { createReadStream, mkdirSync, readdirSync, rmSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { backup, DatabaseSync } from "node:sqlite";
import { CommandError } from "@kv/replica";

// These result codes depend only on the command and the data: ERROR, TOOBIG, CONSTRAINT, MISMATCH and RANGE.
const REJECTED_CODES = new Set([1, 18, 19, 20, 25]); // Others, such as IOERR, are local and stop the member.
const FULL = 13; // Only COMMIT writes to the disk. Before it, FULL means that AUTOINCREMENT is exhausted.
const CORRUPT_VTAB = 267; // A full-text index disagrees with its table, as it does on every member.
// Other statements, such as COMMIT and PRAGMA, change state that no snapshot contains.
const ALLOWED = /^\s*(?:insert|replace|update|delete|select|with|alter|drop|create)\b/i;
// These functions can depend on the clock, randomness or the connection. Pass their values as parameters.
const NONDETERMINISTIC = `random randomblob changes total_changes last_insert_rowid current_date current_time
  current_timestamp date time datetime julianday unixepoch strftime timediff`.split(/\s+/);

/** @typedef {readonly [sql: string, ...parameters: (string | number | null)[]]} Statement */

export class SqliteMachine {
  #dir;
  #fileCount = 0;
  #path;
  #db;

  /** @param {string} dir Holds this machine's working files. The replica rebuilds them at each start. */
  constructor(dir) {
    mkdirSync(dir, { recursive: true });
    for (const name of readdirSync(dir)) if (/^replicated-\d+-\d+\.db/.test(name)) rmSync(join(dir, name));
    this.#dir = dir;
    this.#path = this.#newPath();
    this.#db = open(this.#path);
  }

  /** Runs a transaction, and returns the rows of each statement. @param {readonly Statement[]} statements */
  apply(statements) {
    if (!Array.isArray(statements) || !statements.every(isStatement))
      throw new CommandError(
        "a command is a list of [sql, ...strings, numbers or nulls], without PRAGMA or transaction control",
      );
    this.#db.exec("BEGIN");
    let rows = null;
    try {
      rows = statements.map(([sql, ...parameters]) => this.#prepare(sql).all(...bind(parameters)));
      if (this.#db.prepare("SELECT 1 FROM temp.sqlite_schema").get() !== undefined)
        throw new CommandError("snapshots do not contain temporary tables, views or triggers");
      this.#db.exec("COMMIT");
      return rows;
    } catch (error) {
      if (this.#db.isTransaction) this.#db.exec("ROLLBACK");
      const { errcode, code, message } = Object(error);
      if (errcode === FULL && rows === null) throw new CommandError("the table has run out of row IDs");
      const isRejected = REJECTED_CODES.has(errcode & 0xff) || errcode === CORRUPT_VTAB;
      throw isRejected || code === "ERR_OUT_OF_RANGE" ? new CommandError(message) : error;
    }
  }

  /** Runs a read-only query. Call `replica.read()` first to make it linearizable. @param {Statement} statement */
  query(...statement) {
    if (!isStatement(statement)) throw new TypeError("not a query");
    const [sql, ...parameters] = statement;
    this.#db.exec("PRAGMA query_only = ON");
    try {
      return this.#prepare(sql).all(...bind(parameters));
    } finally {
      this.#db.exec("PRAGMA query_only = OFF");
    }
  }

  async *snapshot() {
    const reader = new DatabaseSync(this.#path, { readOnly: true });
    const copy = this.#newPath();
    try {
      // The first query fixes the transaction's view, so the copy excludes the commands that follow.
      reader.exec("BEGIN; SELECT count(*) FROM sqlite_schema");
      await backup(reader, copy, { rate: 4096 });
      reader.exec("COMMIT");
      yield* createReadStream(copy, { highWaterMark: 1024 * 1024 });
    } finally {
      reader.close();
      await remove(copy);
    }
  }

  /** Writes a new file, because a snapshot may be reading the old one. @param {AsyncIterable<Uint8Array>} chunks */
  async restoreStream(chunks) {
    const [previous, path] = [this.#path, this.#newPath()];
    await writeFile(path, chunks);
    this.#db.close();
    [this.#db, this.#path] = [open(path), path];
    await remove(previous);
  }

  /** Hashes the schema and all rows, blocking meanwhile. Equal databases can have different files. */
  contentHash() {
    const schema = this.query("SELECT type, name, sql FROM sqlite_schema ORDER BY name");
    const hash = createHash("sha256").update(JSON.stringify(schema));
    for (const { name } of schema.filter(({ type }) => type === "table")) {
      const rows = this.#prepare(`SELECT * FROM "${String(name).replaceAll('"', '""')}" NOT INDEXED`);
      for (const row of rows.iterate()) hash.update(JSON.stringify([name, row]));
    }
    return hash.digest("hex");
  }

  /** @param {string} sql */
  #prepare(sql) {
    const statement = this.#db.prepare(sql);
    if (statement.sourceSQL.trim() !== sql.trim()) throw new CommandError("pass one statement at a time");
    return statement;
  }

  #newPath() {
    return join(this.#dir, `replicated-${process.pid}-${this.#fileCount++}.db`);
  }
}

/** @param {string} path */
function open(path) {
  const db = new DatabaseSync(path);
  // The replica's WAL makes commands durable, so SQLite needs no fsync.
  db.exec("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL");
  db.exec("PRAGMA cache_spill = OFF; PRAGMA temp_store = MEMORY"); // See FULL.
  for (const name of NONDETERMINISTIC)
    db.function(name, { varargs: true }, () => {
      throw new CommandError(`${name}() is not deterministic`);
    });
  return db;
}

/** Binds whole numbers as INTEGER, because node:sqlite binds a number as REAL. @param {Statement[1][]} values */
function bind(values) {
  if (values.length > 32_766) throw new CommandError("too many parameters"); // They could overflow the stack.
  return values.map((value) => (Number.isSafeInteger(value) ? BigInt(Number(value)) : value));
}

/** @param {unknown} statement */
function isStatement(statement) {
  if (!Array.isArray(statement) || typeof statement[0] !== "string" || !ALLOWED.test(statement[0]))
    return false;
  return statement.every((value) => value === null || typeof value === "string" || typeof value === "number");
}

/** @param {string} path */
async function remove(path) {
  for (const suffix of ["", "-wal", "-shm"]) await rm(path + suffix, { force: true });
}
