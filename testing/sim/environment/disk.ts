// A machine's disk: the simulated disk of @kv/wal with latency, hangs, ENOSPC and crashes between operations.

import type { FileHandle, FileSystem } from "@kv/wal";
import { SimulatedDisk, systemError, type RandomStream } from "../shared.ts";
import type { SimProcess } from "./process.ts";
import type { World } from "./world.ts";

const FSYNC_MAX_MICROS = 3_000;
const OPERATION_MAX_MICROS = 200;

/** A disk that outlives the processes that use it. */
export class SimDisk {
  /** Whether a write has failed since the last `mount`, which allows the process to stop. */
  hasFailed = false;
  readonly #world: World;
  readonly #random: RandomStream;
  #content = new SimulatedDisk();
  #slow = { untilMs: 0, fsyncMs: 0 };
  #hungUntilMs = 0;
  #fullUntilMs = 0;
  /** The paths of the files that the current process cannot read correctly. */
  #corrupt: readonly string[] = [];
  #trap: { operationsLeft: number; readonly crash: () => void } | null = null;

  constructor(world: World, random: RandomStream) {
    this.#world = world;
    this.#random = random;
  }

  /** The files, without latency or faults. */
  get content(): SimulatedDisk {
    return this.#content;
  }

  slowDown(durationMs: number, fsyncMs: number): void {
    this.#slow = { untilMs: this.#world.nowMs + durationMs, fsyncMs };
  }

  hang(durationMs: number): void {
    this.#hungUntilMs = this.#world.nowMs + durationMs;
  }

  fill(durationMs: number): void {
    this.#fullUntilMs = this.#world.nowMs + durationMs;
  }

  /** Corrupts what the running process reads from the existing snapshot files. */
  corruptSnapshots(): void {
    this.#corrupt = [...this.#content.files.keys()].filter((path) => path.endsWith(".snap"));
  }

  /** Whether a file contains a text, in what was written or in what was fsynced. */
  contains(text: string, part: "bytes" | "durable"): boolean {
    return [...this.#content.files.values()].some((file) => file[part].includes(text));
  }

  /** Calls `crash` instead of executing the nth operation from now. */
  crashAt(nth: number, crash: () => void): void {
    this.#trap = { operationsLeft: nth, crash };
  }

  heal(): void {
    this.#slow.untilMs = this.#hungUntilMs = this.#fullUntilMs = 0;
    this.#trap = null;
  }

  erase(): void {
    this.#content = new SimulatedDisk();
  }

  /** Takes over the files of a disk that is no longer used. */
  moveFrom(other: SimDisk): void {
    this.#content = other.#content;
    other.erase();
  }

  /** Loses or tears the writes that were not fsynced. */
  losePower(): void {
    const random = this.#random;
    const keptShare = random.pick([0, 1, random.below(100) / 100]);
    if ([...this.#content.files.values()].some(({ unsynced }) => unsynced.length > 0))
      this.#world.count(keptShare === 0 ? "unsyncedLost" : keptShare === 1 ? "unsyncedKept" : "unsyncedTorn");
    this.#content = this.#content.crash({
      keptShare,
      isSizeKept: random.chance(0.5),
      areNamesKept: random.chance(0.5),
      keepsSector: () => random.chance(keptShare),
    });
  }

  /** Returns the file system for one process. Its operations have no effect after the process has exited. */
  mount(process: SimProcess): FileSystem {
    const content = this.#content;
    this.hasFailed = false;
    this.#corrupt = [];
    return {
      list: (directory) => this.#later(process, false, () => content.list(directory)),
      status: (path) => this.#later(process, false, () => content.status(path)),
      makeDirectory: (directory) => this.#later(process, true, () => content.makeDirectory(directory)),
      open: (path, mode) =>
        this.#later(process, false, async () => {
          if (mode === "create" && this.#isFull()) throw this.#noSpace();
          return this.#handle(process, path, await content.open(path, mode));
        }),
      rename: (from, to) => this.#later(process, false, () => content.rename(from, to)),
      remove: (path) => this.#later(process, false, () => content.remove(path)),
      syncDirectory: (directory) => this.#later(process, true, () => content.syncDirectory(directory)),
      // A machine runs one process at a time.
      lockDirectory: () => Promise.resolve({ release: () => Promise.resolve() }),
    };
  }

  #handle(process: SimProcess, path: string, file: FileHandle): FileHandle {
    const content = this.#content;
    const write = (source: Uint8Array, length: number, position: number): number => {
      if (!this.#isFull()) return file.writeSync(source, length, position);
      if (length < 2 || this.#random.chance(0.5)) throw this.#noSpace();
      content.acceptedBytes = () => this.#random.between(1, length - 1);
      const written = file.writeSync(source, length, position);
      content.acceptedBytes = (all) => all;
      return written;
    };
    const readCorrupt = async (target: Uint8Array, position: number): Promise<number> => {
      const length = await file.read(target, position);
      if (length > 0) target[length >> 1]! ^= 1;
      return length;
    };
    return {
      read: (target, position) =>
        this.#later(process, false, () =>
          this.#corrupt.includes(path) ? readCorrupt(target, position) : file.read(target, position),
        ),
      write: (source, length, position) =>
        this.#later(process, false, async () => write(source, length, position)),
      writeSync: (source, length, position) =>
        this.#survives(process) ? write(source, length, position) : length,
      truncate: (sizeBytes) => this.#later(process, false, () => file.truncate(sizeBytes)),
      datasync: () => this.#later(process, true, () => file.datasync()),
      datasyncSync: () => {
        if (this.#survives(process)) file.datasyncSync();
      },
      // One operation, with an fsync's latency. A crash can still separate its write from its fsync.
      openDurable: async () => {
        const durable = await file.openDurable!();
        const writeDurably = async (sources: readonly Uint8Array[], position: number): Promise<number> => {
          const bytes = Buffer.concat(sources);
          const written = this.#survives(process) ? write(bytes, bytes.length, position) : 0;
          return this.#later(process, true, () => durable.write([bytes.subarray(0, written)], position));
        };
        return { write: writeDurably, close: () => durable.close() };
      },
      close: () => file.close(),
    };
  }

  /** Executes an operation after its latency. The promise never settles if the process exits first. */
  #later<T>(process: SimProcess, isFsync: boolean, operation: () => Promise<T>): Promise<T> {
    const { nowMs } = this.#world;
    let doneMs = nowMs + this.#random.between(20, isFsync ? FSYNC_MAX_MICROS : OPERATION_MAX_MICROS) / 1_000;
    if (isFsync && nowMs < this.#slow.untilMs) doneMs += this.#random.below(this.#slow.fsyncMs);
    if (isFsync && nowMs < this.#hungUntilMs) doneMs += this.#hungUntilMs - nowMs;
    return new Promise((resolve) => {
      const execute = (): void => {
        if (this.#survives(process)) resolve(operation());
      };
      this.#world.at(doneMs, () => process.run(execute));
    });
  }

  /** Counts an operation towards a planned crash, and returns whether the process is still alive. */
  #survives(process: SimProcess): boolean {
    const trap = this.#trap;
    if (process.isAlive && trap !== null && --trap.operationsLeft === 0) {
      this.#trap = null;
      this.#world.count("crashAtDiskOperation");
      trap.crash();
    }
    return process.isAlive;
  }

  #isFull(): boolean {
    return this.#world.nowMs < this.#fullUntilMs;
  }

  #noSpace(): Error {
    this.hasFailed = true;
    return systemError("ENOSPC", "no space left on device");
  }
}
