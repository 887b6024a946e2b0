// Crashes a persistent state machine at every step of its transactions and of a restore, and opens its data again.
// A crash is an exception from the replica's side of the call, followed by `Symbol.dispose`.

import type { AnyMachine, PersistentMachine } from "../replica/index.ts";
import { isPersistent } from "../replica/receipts.ts";
import { collect, dispose, fingerprint, runBatch } from "./machine-state.ts";
import type { TestClusterOptions } from "./test-cluster.ts";

const BATCH_SIZE = 4;
const CHUNK_COUNT = 4;
const CRASH = new Error("simulated crash");

/** Checks that transactions and restores are atomic and durable. Does nothing for a machine in memory. */
export async function checkCrashes<Command, Machine extends AnyMachine<Command, unknown>>(
  { machine: create, state, seed = 1 }: TestClusterOptions<Machine>,
  commands: readonly Command[],
): Promise<void> {
  const first = create("crashing");
  let machine = first;
  const persistent = (): PersistentMachine<Command, unknown> => {
    if (isPersistent(machine)) return machine;
    throw new TypeError("the machine option must always return the same kind of machine");
  };
  const check = (isRight: boolean, text: string): void => {
    if (!isRight) throw new Error(`${text} (seed ${seed})`);
  };
  const describe = async (): Promise<string> =>
    `${persistent().appliedIndex()} ${await fingerprint(machine, state)}`;
  const restart = (): Promise<string> => {
    dispose(machine);
    machine = create("crashing");
    return describe();
  };
  using cleanup = new DisposableStack();
  cleanup.defer(() => dispose(machine));
  if (!isPersistent(first)) return;

  const empty = await describe();
  let stored = empty;
  let snapshot: { readonly index: number; readonly data: Uint8Array; readonly state: string } | null = null;
  for (let start = 0; start < commands.length; start += BATCH_SIZE) {
    const batch = commands.slice(start, start + BATCH_SIZE);
    const options = { start, onError() {} }; // `checkContract` reports exceptions
    for (let count = 0; count <= batch.length; count++) {
      const run = (): unknown =>
        runBatch(machine, batch.slice(0, count), { ...options, beforeCommit: crash });
      check(await crashes(run), "transaction swallows an exception");
      check((await restart()) === stored, "a crash in a transaction keeps a part of it");
    }
    runBatch(machine, batch, options);
    const index = start + batch.length;
    stored = await describe();
    check(persistent().appliedIndex() === index, "appliedIndex is not the index of the latest receipt");
    check((await restart()) === stored, "a restart loses a transaction: open the data of the given name");
    const kept = [0, start + 1, index, index + 1].map((at) => persistent().readReceipt(at));
    check(
      kept.join() === [start === 0 ? index : start, index, index, undefined].join(),
      "readReceipt must return the first receipt at or after the index, and none before keepFrom",
    );
    snapshot ??= { index, data: await collect(machine.snapshot()), state: await fingerprint(machine, state) };
  }
  if (snapshot === null) return;

  for (let count = 0; count <= CHUNK_COUNT; count++) {
    const chunks = chunksUntil(snapshot.data, count);
    check(await crashes(() => persistent().restoreStream(chunks)), "restoreStream swallows an exception");
    const found = await restart();
    const isWhole = [stored, empty, `0 ${snapshot.state}`, `${snapshot.index} ${snapshot.state}`].includes(
      found,
    );
    check(isWhole, "a crash in restoreStream leaves a partial state");
  }
  await persistent().restoreStream(chunksUntil(snapshot.data, Number.POSITIVE_INFINITY));
  // The index goes back like this in a cluster that was restored from a backup.
  persistent().transaction(() => ({ index: 1, text: "1", keepFrom: 1 }));
  check((await restart()) === `1 ${snapshot.state}`, "a restart loses a restore, or later receipts stay");
}

function crash(): never {
  throw CRASH;
}

async function crashes(run: () => unknown): Promise<boolean> {
  try {
    await run();
    return false;
  } catch (error) {
    if (error === CRASH || (error instanceof Error && error.cause === CRASH)) return true;
    throw error;
  }
}

/** Yields `data` in chunks, and crashes after `count` of them. */
async function* chunksUntil(data: Uint8Array, count: number): AsyncGenerator<Uint8Array> {
  const size = Math.ceil(data.length / CHUNK_COUNT);
  for (let i = 0; i < Math.min(count, CHUNK_COUNT); i++) yield data.slice(i * size, (i + 1) * size);
  if (count <= CHUNK_COUNT) crash();
}
