// One member of a replicated SQLite database, for sqlite-faults.slow.test.ts. It responds to each IPC message.
//
//   bank-member.test.support.mjs ROOT ID MEMBERS_JSON [join]

import { join } from "node:path";
import process from "node:process";
import { contentHash } from "../examples/content-hash.mjs";
import { SqliteMachine } from "../examples/sqlite.mjs";
import { CommandError, startReplica } from "../src/index.ts";

const [root, id, members, mode] = process.argv.slice(2);
const wait = { timeoutMs: 120_000 };
const machine = new SqliteMachine(join(root, id, "sqlite"));
const replica = await startReplica({
  cluster: "bank",
  id,
  dir: join(root, id, "raft"),
  members: JSON.parse(members),
  join: mode === "join",
  machine,
  snapshotEntries: 25,
});

const calls = {
  ready: () => replica.ready(wait),
  remove: (name) => replica.removeMember(name, wait),
  hash: () => replica.read(wait).then(() => contentHash(machine)),
  propose: (command, requestId) =>
    replica.propose(command, { ...wait, requestId }).catch((error) => {
      if (error instanceof CommandError) return "rejected";
      throw error;
    }),
};
process.on(
  "message",
  ([key, name, ...args]) => void calls[name](...args).then((value) => process.send([key, value])),
);
process.on("disconnect", () => process.exit());
process.send(["started"]);
