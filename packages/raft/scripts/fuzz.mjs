// Feeds a million forged messages to `step` and a million random byte strings to the codec, and fails on any
// undocumented error. Prints one line per seed, then "N passed, N failed". To reproduce a failure, pass its
// seed as the argument.

import { decodeMessage } from "../src/codec/index.ts";
import { fuzz } from "../test/support/fuzz.ts";
import { pseudoRandom } from "../test/support/cluster.ts";
import { RaftError } from "../src/errors.ts";

const SEED_COUNT = 10;
const COUNT_PER_SEED = 100_000;
const MAX_BYTES = 200;
/** Decoding random bytes fails early, so only this many leading bytes change between inputs. */
const NEW_BYTES = 12;

/** Decodes random bytes and counts the outcomes by error code. Rethrows anything but a RaftError. */
function fuzzCodec(seed, count) {
  const random = pseudoRandom(seed);
  const buffer = new Uint8Array(MAX_BYTES);
  const outcomes = new Map();
  for (let i = 0; i < count; i++) {
    const length = random(MAX_BYTES + 1);
    for (let at = 0; at < Math.min(length, NEW_BYTES); at++) buffer[at] = random(256);
    let outcome = "decoded";
    try {
      decodeMessage(buffer.subarray(0, length));
    } catch (error) {
      if (!(error instanceof RaftError)) throw error;
      outcome = error.code;
    }
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
  }
  return outcomes;
}

let passed = 0;
let failed = 0;

function run(name, seed, fuzzer) {
  try {
    const outcomes = [...fuzzer(seed, COUNT_PER_SEED)].map(([outcome, count]) => `${outcome} ${count}`);
    passed++;
    process.stdout.write(`ok     ${name}, seed ${seed}: ${outcomes.join(", ")}\n`);
  } catch (error) {
    failed++;
    process.stdout.write(`FAILED ${name}, seed ${seed}: ${error.stack}\n`);
  }
}

const firstSeed = Number(process.argv[2] ?? 1);
for (let seed = firstSeed; seed < firstSeed + SEED_COUNT; seed++) {
  run("messages", seed, fuzz);
  run("bytes", seed, fuzzCodec);
}
process.stdout.write(`${passed} passed, ${failed} failed\n`);
if (failed > 0) process.exitCode = 1;
