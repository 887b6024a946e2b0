// Captures and compares the state of a machine under test.

import { isPromise } from "../node/promises.ts";
import { validateBytes, validateState } from "../node/validate.ts";
import { concat } from "../replica/chunk-reader.ts";
import type { AnyMachine, ApplyContext } from "../replica/interfaces.ts";
import { isBytes, toJson } from "../replica/json.ts";
import { outcomeOf, type Outcome } from "../replica/outcome.ts";
import { isPersistent } from "../replica/receipts.ts";

type Machine = AnyMachine<never, unknown>;

/** The wall time at which a test starts: 1 January 2030. */
export const START_TIME_MS = 1_893_456_000_000;

/** Explains a difference that was found without the `state` option. */
export const BYTES_HINT = "; if equal states can have different snapshots, set the state option";

/** Copies a snapshot into one buffer. It requests the first chunk synchronously, unless `taken` is a promise. */
export async function collect(taken: ReturnType<Machine["snapshot"]>): Promise<Uint8Array> {
  const state = isPromise(taken) ? await taken : taken;
  const invalid = validateState(state);
  if (invalid !== null) throw invalid;
  if (!(Symbol.asyncIterator in state)) return new Uint8Array(state);
  const chunks: Uint8Array[] = [];
  for await (const chunk of state) {
    const invalidChunk = validateBytes(chunk, "a snapshot chunk");
    if (invalidChunk !== null) throw invalidChunk;
    chunks.push(new Uint8Array(chunk));
  }
  return concat(chunks);
}

/** Returns a comparable form of a machine's state. See `TestClusterOptions.state`. */
export async function fingerprint<M extends Machine>(
  machine: M,
  state?: (machine: M) => unknown,
): Promise<string> {
  const value = await (state === undefined ? collect(machine.snapshot()) : state(machine));
  if (value === undefined) throw new TypeError("the state option must return a value");
  return isBytes(value) ? new TextDecoder("latin1").decode(value) : toJson(value);
}

/** Options for `runBatch`. */
export interface BatchOptions {
  /** The number of earlier commands. */
  readonly start: number;
  readonly onError: (error: unknown) => void;
  /** Called inside the transaction, after the commands. */
  readonly beforeCommit?: () => void;
}

/** Applies commands without a replica. A persistent machine stores a receipt whose text is its index. */
export function runBatch<Command>(
  machine: AnyMachine<Command, unknown>,
  commands: readonly Command[],
  { start, onError, beforeCommit }: BatchOptions,
): Outcome[] {
  const policy = { isStrict: false, hasDetails: true, onError };
  const applyAll = (): Outcome[] =>
    commands.map((command, i) => {
      const context = { index: start + i + 1, timeMs: START_TIME_MS + start + i };
      return outcomeOf(() => machine.apply(structuredClone(command), context), policy);
    });
  if (!isPersistent(machine)) return applyAll();
  let outcomes: Outcome[] = [];
  machine.transaction(() => {
    outcomes = applyAll();
    beforeCommit?.();
    const index = start + commands.length;
    return { index, text: String(index), keepFrom: start };
  });
  return outcomes;
}

/** Releases the files and locks of a machine whose process has ended. */
export function dispose(machine: Machine & Partial<Disposable>): void {
  machine[Symbol.dispose]?.();
}

/** Wraps a machine so that `onWork` gets each of its asynchronous calls, which may depend on real I/O. */
export function observed<Command, Result>(
  machine: AnyMachine<Command, Result>,
  onWork: (work: Promise<unknown>) => void,
): AnyMachine<Command, Result> {
  const track = <T>(value: T): T => {
    if (isPromise<unknown>(value)) onWork(value);
    return value;
  };
  const drain = async function* (chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    yield await track(collect(chunks));
  };
  const snapshot = (): ReturnType<Machine["snapshot"]> => {
    const taken = machine.snapshot();
    if (isPromise(taken)) return track(collect(taken));
    return validateState(taken) === null && Symbol.asyncIterator in taken ? drain(taken) : taken;
  };
  const common = {
    apply: (command: Command, context: ApplyContext) => machine.apply(command, context),
    snapshot,
  };
  if (isPersistent(machine)) {
    return {
      ...common,
      restoreStream: (chunks) => track(machine.restoreStream(chunks)),
      appliedIndex: () => machine.appliedIndex(),
      readReceipt: (index) => machine.readReceipt(index),
      transaction: (applyAll) => machine.transaction(applyAll),
    };
  }
  return "restoreStream" in machine
    ? { ...common, restoreStream: (chunks) => track(machine.restoreStream(chunks)) }
    : { ...common, restore: (data) => track(machine.restore(data)) };
}
