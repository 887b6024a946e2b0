// Compares the databases of members. Equal databases can have different files, and their receipts differ.

import { createHash } from "node:crypto";
import { DatabaseSync } from "node:sqlite";

/** Hashes the schema and all rows, blocking meanwhile. @param {import("./sqlite.mjs").SqliteMachine} machine */
export function contentHash(machine) {
  const [main] = machine.query("SELECT file FROM pragma_database_list WHERE name = 'main'");
  using db = new DatabaseSync(String(main?.file), { readOnly: true });
  const schema = db
    .prepare("SELECT type, name, sql FROM sqlite_schema WHERE name != 'replica_receipts' ORDER BY name")
    .all();
  const hash = createHash("sha256").update(JSON.stringify(schema));
  for (const { name } of schema.filter(({ type }) => type === "table")) {
    const rows = db.prepare(`SELECT * FROM "${String(name).replaceAll('"', '""')}" NOT INDEXED`);
    for (const row of rows.iterate()) hash.update(JSON.stringify([name, row]));
  }
  return hash.digest("hex");
}
