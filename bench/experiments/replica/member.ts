// One member of `pnpm bench replica`, with its callers. bench/README.md describes the protocol.
//
//   node member.ts bytes|json PORT DIRECTORY PORT,PORT,PORT

import process from "node:process";
import { createInterface } from "node:readline";
import { startReplica } from "../../../packages/replica/dist/index.js";

const [encoding, id = "", dir = "", ports = ""] = process.argv.slice(2);

type Command = Uint8Array | { readonly text: string };

let totalLength = 0;
const replica = await startReplica<Command, number>({
  cluster: "bench",
  id,
  dir,
  members: Object.fromEntries(ports.split(",").map((port) => [port, `http://127.0.0.1:${port}`])),
  machine: {
    apply: (command) => (totalLength += "text" in command ? command.text.length : command.length),
    snapshot: () => Buffer.from(String(totalLength)),
    restore: (data) => void (totalLength = Number(Buffer.from(data).toString())),
  },
});

for await (const line of createInterface({ input: process.stdin })) {
  if (line === "role") {
    await replica.read();
    console.log(replica.leader === id ? "leader" : "follower");
  } else {
    const [callers = 0, sizeBytes = 0, durationMs = 0] = line.split(" ").map(Number);
    console.log(await rateOf(callers, sizeBytes, durationMs));
  }
}
process.exit();

/** Returns the commands per second of callers that each wait for one command at a time. */
async function rateOf(callers: number, sizeBytes: number, durationMs: number): Promise<number> {
  const bytes = Buffer.alloc(sizeBytes, "x");
  const command = encoding === "json" ? { text: bytes.toString() } : bytes;
  const startMs = performance.now();
  let count = 0;
  const call = async (): Promise<void> => {
    for (; performance.now() - startMs < durationMs; count++) await replica.propose(command);
  };
  await Promise.all(Array.from({ length: callers }, call));
  return (1000 * count) / (performance.now() - startMs);
}
