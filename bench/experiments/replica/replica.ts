// Measures the commands per second of @kv/replica on three processes, alternately with another program.
//
//   pnpm bench replica [--callers 64,1] [--bytes 10000,100] [--json] [--follower] [--peer COMMAND] [--rounds 11]
//     [--node-flag=FLAG]

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { freePorts } from "../../../testing/harness/addresses.ts";
import { median } from "../../harness/median.ts";
import { orderOf } from "../../harness/programs.ts";
import { markdown } from "../../report/table.ts";

const SAMPLE_MS = 1_000;

const { values: options } = parseArgs({
  options: {
    callers: { type: "string", default: "64,1" },
    bytes: { type: "string", default: "10000,100" },
    rounds: { type: "string", default: "11" },
    json: { type: "boolean", default: false },
    follower: { type: "boolean", default: false },
    peer: { type: "string" },
    "node-flag": { type: "string", multiple: true, default: [] },
  },
});

/** Sends a line to a member, and returns the line with which it responds. */
type Member = (line: string) => Promise<string>;

const MEMBER = join(import.meta.dirname, "member.ts");
const own = [process.execPath, ...options["node-flag"], MEMBER, options.json ? "json" : "bytes"];
const [rounds = 0] = numbersOf("rounds");
const lines: string[][] = [];
for (const callers of numbersOf("callers")) {
  for (const sizeBytes of numbersOf("bytes")) {
    const [rate = 0, peerRate] = await measure(`${callers} ${sizeBytes} ${SAMPLE_MS}`);
    const compared = peerRate === undefined ? ["", ""] : [peerRate.toFixed(0), (rate / peerRate).toFixed(2)];
    lines.push([String(callers), String(sizeBytes), rate.toFixed(0), ...compared]);
  }
}
console.log(markdown(["callers", "bytes", "kv per second", "peer per second", "ratio"], lines));

/** Starts a new cluster of each program, and returns their median rates. The first round is the warm-up. */
async function measure(load: string): Promise<number[]> {
  await using stack = new AsyncDisposableStack();
  const clusters = [{ member: await startCluster(own, stack, options.follower), rates: [] as number[] }];
  if (options.peer !== undefined)
    clusters.push({ member: await startCluster(options.peer.split(" "), stack, false), rates: [] });
  for (let round = 0; round <= rounds; round++)
    for (const { member, rates } of orderOf(clusters, round)) rates.push(Number(await member(load)));
  return clusters.map(({ rates }) => median(rates.slice(1)));
}

/** Returns the member that runs the callers. */
async function startCluster(
  [program = "", ...words]: readonly string[],
  stack: AsyncDisposableStack,
  onFollower: boolean,
): Promise<Member> {
  const { path } = stack.use(mkdtempDisposableSync(join(tmpdir(), "kv-bench-replica-")));
  const ports = (await freePorts("127.0.0.1", 3)).map(String);
  const members = ports.map((port): Member => {
    const argv = [...words, port, join(path, port), ports.join()];
    const child = spawn(program, argv, { stdio: ["pipe", "pipe", "inherit"] });
    const exited = once(child, "exit");
    stack.defer(async () => {
      child.stdin.end();
      await exited;
    });
    const responses = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return async (line) => {
      child.stdin.write(`${line}\n`);
      const { done, value } = await responses.next();
      if (done === true) throw new Error(`${program} exited`);
      return value;
    };
  });
  const roles = await Promise.all(members.map((member) => member("role")));
  const chosen = members[roles.indexOf(onFollower ? "follower" : "leader")];
  if (chosen === undefined) throw new Error(`the members of ${program} have the roles ${roles.join()}`);
  return chosen;
}

function numbersOf(name: "callers" | "bytes" | "rounds"): number[] {
  const numbers = options[name].split(",").map(Number);
  if (numbers.every((number) => Number.isSafeInteger(number) && number > 0)) return numbers;
  throw new Error(`--${name} ${options[name]}: expected whole numbers above 0`);
}
