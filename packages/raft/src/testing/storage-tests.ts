// The conformance suite for `StableStorage` implementations.

import type { MemoryStorage } from "../memory-storage.ts";
import type { StableStorage } from "../node/index.ts";
import { RandomStream } from "../sim/random-stream.ts";
import { StorageDriver } from "./storage-driver.ts";

const RANDOM_STEPS = 120;

/** One storage location, such as a temporary directory or database. */
export interface StorageUnderTest {
  /** Opens the storage, as your program does at startup. It is called again after each `close` or `crash`. */
  open(): Opened | Promise<Opened>;
  /**
   * Abandons the open storage without closing it, and discards whatever is not durable. Without this method the
   * suite restarts only cleanly, and cannot detect a missing fsync.
   */
  crash?(): void | Promise<void>;
}

/**
 * An open storage and its contents.
 *
 * @inline
 */
type Opened = { readonly stable: StableStorage; readonly memory: MemoryStorage };

/** A test case to register with your test runner. */
export interface StorageTest {
  readonly name: string;
  /** Runs the test, and rejects with a description of the first difference. */
  readonly run: () => Promise<void>;
}

/** The calls of each test, which run in term 1. The storage is then restarted and compared with the model. */
const CASES: Readonly<Record<string, (storage: StorageDriver) => Promise<void>>> = {
  async "keeps the latest term and vote"(storage) {
    await storage.nextTerm(true);
    await storage.restart(true);
    await storage.nextTerm(false);
  },
  async "keeps entries of every type, with binary or no data"(storage) {
    await storage.append(12);
    await storage.append(1);
  },
  async "keeps large entries and large batches"(storage) {
    await storage.append(1, { sizeBytes: 2 * 1024 * 1024 });
    await storage.append(3_000, { sizeBytes: 8 });
  },
  async "keeps the commit index after a clean shutdown"(storage) {
    await storage.append(5);
    await storage.commit(3);
    await storage.restart(false);
  },
  async "replaces all entries from a batch's first index on"(storage) {
    await storage.append(10);
    await storage.nextTerm(false);
    await storage.append(2, { from: 4 });
  },
  async "keeps the entries after a local snapshot"(storage) {
    await storage.append(10);
    await storage.commit(8);
    await storage.takeSnapshot(3);
    await storage.takeSnapshot(6);
    await storage.append(2);
  },
  async "keeps entries that are saved while a local snapshot is written"(storage) {
    await storage.append(10);
    await storage.commit(10);
    await Promise.all([storage.takeSnapshot(10), storage.append(3)]);
  },
  async "clears the log for a received snapshot"(storage) {
    await storage.append(10);
    await storage.receiveSnapshot(5, 0);
  },
  async "keeps the entries in the batch of a received snapshot"(storage) {
    await storage.append(3);
    await storage.receiveSnapshot(20, 2);
  },
  async "recovers after each of many random writes and restarts"(storage) {
    const random = new RandomStream(1, "storage");
    for (let i = 0; i < RANDOM_STEPS; i++) await randomStep(storage, random);
  },
};

/**
 * Returns the conformance tests for a storage. Each test calls `create` once, for a new and empty location.
 *
 * ```ts
 * for (const { name, run } of storageTests(create)) test(name, run);
 * ```
 */
export function storageTests(
  create: () => StorageUnderTest | Promise<StorageUnderTest>,
): readonly StorageTest[] {
  return Object.entries(CASES).map(([name, write]) => ({
    name,
    run: async () => {
      const storage = new StorageDriver(await create());
      try {
        await storage.open();
        await storage.nextTerm(true);
        await write(storage);
        await storage.restart(true);
        await storage.append(1); // the recovered storage must accept writes
        await storage.restart(false);
      } finally {
        await storage.close();
      }
    },
  }));
}

async function randomStep(storage: StorageDriver, random: RandomStream): Promise<void> {
  const { hardState, lastIndex, snapshot } = storage.model;
  const uncommitted = random.between(hardState.commit + 1, lastIndex + 1);
  switch (random.below(8)) {
    case 0:
      await storage.nextTerm(random.chance(0.5));
      return storage.append(random.between(1, 3), { from: uncommitted });
    case 1:
      return storage.commit(uncommitted - 1);
    case 2:
      return hardState.commit > snapshot.meta.index ? storage.takeSnapshot(hardState.commit) : undefined;
    case 3:
      return storage.receiveSnapshot(uncommitted + random.below(3), random.below(3));
    case 4:
      return storage.restart(random.chance(0.5));
    default:
      return storage.append(random.between(1, 5));
  }
}
