// Records a directory written by a release of @kv/replica, with the outcome of each command and the receipts.
// packages/replica/test/released-directories.slow.test.ts opens each recording.
//
//   record-replica-dir.mjs NAME PATH_TO_REPLICA_INDEX_JS

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { freePort } from "../../testing/support/free-port.mjs";

const [release, library] = process.argv.slice(2);
if (library === undefined) throw new Error("usage: record-replica-dir.mjs NAME PATH_TO_REPLICA_INDEX_JS");
const { CommandError, startReplica } = await import(pathToFileURL(library).href);
const target = join(import.meta.dirname, "../../packages/replica/fixtures", release);
const dir = mkdtempSync(join(tmpdir(), "kv-release-"));
const lines = [];
const outcomes = {};
const contexts = {};
const receipts = [];
const machine = {
  hasSnapshot: false,
  appliedIndex: () => 0,
  readReceipt() {},
  transaction: (applyAll) => void receipts.push(applyAll()),
  apply(line, context) {
    contexts[line] = context;
    if (line.startsWith("invalid"))
      throw new CommandError(`rejected ${line}`, { code: "INVALID", data: [line] });
    return lines.push(line);
  },
  snapshot() {
    machine.hasSnapshot = true;
    return new TextEncoder().encode(JSON.stringify(lines));
  },
  restoreStream() {
    throw new Error("a new single member has no snapshot to restore");
  },
};
const members = { a: `http://127.0.0.1:${await freePort()}` };
const replica = await startReplica({
  cluster: "ledger",
  id: "a",
  dir,
  members,
  machine,
  snapshotEntries: 20,
});
await propose("invalid in the snapshot");
for (let i = 0; !machine.hasSnapshot; i++) await propose(`é "${i}" 🙂`);
for (const line of ["tail 1", "invalid in the tail", "tail 2"]) await propose(line);
await replica[Symbol.asyncDispose]();
mkdirSync(target, { recursive: true });
execFileSync("tar", ["-czf", join(target, "data.tar.gz"), "-C", dir, "."]);
const expected = { lines, outcomes, contexts, receipts };
writeFileSync(join(target, "expected.json"), `${JSON.stringify(expected, null, 2)}\n`);
rmSync(dir, { recursive: true });

// Each command is its own request ID.
async function propose(line) {
  outcomes[line] = await replica.propose(line, { requestId: line }).catch(String);
}
