// Checks a state machine without a cluster. This finds the bugs that all members share, and therefore agree on.

import { messageOf } from "@kv/shared/error-message";
import { RaftError } from "../errors.ts";
import { isPromise } from "../node/promises.ts";
import { chunksOf } from "../replica/chunk-reader.ts";
import type { AnyMachine } from "../replica/index.ts";
import { isFailure, withoutMessage, type Outcome } from "../replica/outcome.ts";
import { BYTES_HINT, collect, dispose, fingerprint, runBatch } from "./machine-state.ts";
import type { TestClusterOptions } from "./test-cluster.ts";

/** The number of snapshots to check. */
const STEP_COUNT = 20;

/** Only the message distinguishes the runtime's own TypeError from one that validates a command. */
const RUNTIME_TYPE_ERROR = /^Cannot (?:read|set|destructure) propert|is not (?:a function|iterable)/;

/** Applies the commands in steps. Each step runs while a snapshot is being read, and again after restoring it. */
export async function checkContract<Command, Machine extends AnyMachine<Command, unknown>>(
  { machine: create, state, strict = true, seed = 1 }: TestClusterOptions<Machine>,
  commands: readonly Command[],
): Promise<void> {
  const failure = (text: string, cause?: unknown): Error => new Error(`${text} (seed ${seed})`, { cause });
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  using machines = new DisposableStack();
  const open = (name: string): Machine => machines.adopt(create(name), dispose);
  const [original, reused] = [open("original"), open("reused")];
  const outcomes = new Set<Outcome>();
  let before = await fingerprint(original, state);
  let hasChanged = false;
  const stepSize = Math.ceil(commands.length / STEP_COUNT);
  for (let start = 0; start < commands.length; start += stepSize) {
    const batch = commands.slice(start, start + stepSize);
    const run = (machine: Machine): Outcome[] => runBatch(machine, batch, { start, onError });
    const fresh = open(`copy-${start}`);
    const taken = original.snapshot();
    const collecting = collect(isPromise(taken) ? await taken : taken);
    const results = run(original);
    const data = await collecting;
    const bug = errors.splice(0).find((error) => strict || isBug(error));
    if (bug !== undefined) throw failure(`apply failed: ${messageOf(bug)}`, bug);
    // `reused` skips every other step, so that a restore has outdated state to replace.
    for (const copy of start % (2 * stepSize) === 0 ? [fresh, reused] : [fresh]) {
      await restore(copy, data.slice());
      if ((await fingerprint(copy, state)) !== before) {
        const reason =
          copy === reused
            ? "restore keeps part of the previous state"
            : "snapshot and restore lose part of the state, or snapshot reads it after an await or yield";
        throw failure(reason + (state === undefined ? BYTES_HINT : ""));
      }
      if (run(copy).some((one, i) => withoutMessage(one) !== withoutMessage(results[i]!)))
        throw failure("results differ after a restore: snapshot and restore lose part of the state");
    }
    for (const outcome of results) outcomes.add(outcome);
    const after = await fingerprint(original, state);
    hasChanged ||= after !== before;
    before = after;
  }
  if (outcomes.size === 0) return;
  const successes = [...outcomes].filter((outcome) => !isFailure(outcome));
  if (successes.length === 0) throw failure(`apply rejected every command: ${[...outcomes][0]}`);
  if (!hasChanged && successes.length === 1)
    throw failure(
      "no command changed the state or result: snapshot omits the state, or the commands do nothing",
    );
}

function restore(machine: AnyMachine<never, unknown>, data: Uint8Array): unknown {
  return "restoreStream" in machine ? machine.restoreStream(chunksOf({ data })) : machine.restore(data);
}

/** Whether an error cannot be a deliberate rejection. A RaftError reports a promise or an invalid result. */
function isBug(error: unknown): boolean {
  if (error instanceof TypeError) return RUNTIME_TYPE_ERROR.test(error.message);
  return error instanceof ReferenceError || error instanceof RaftError;
}
