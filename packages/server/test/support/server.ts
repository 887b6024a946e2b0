// Test fixtures: a member in a temporary directory, with a manual clock and a disk that can stall or fail.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { nodeFileSystem, pathsOf, type FileHandle, type FileSystem } from "@kv/wal";
import { systemClock } from "../../src/runtime/clock.ts";
import type { ServerConfig } from "../../src/config/config.ts";
import { createServer, type EtcdServer } from "../../src/server.ts";
import type { StartContext } from "../../src/start/context.ts";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { rememberingLogger } from "../../../http/test/support/remembering-logger.ts";

export { ManualClock, rememberingLogger };

/** A real file system whose fsyncs block after `hold` and fail after `break`. */
export class StoppableDisk {
  readonly fileSystem: FileSystem;
  #held: (() => void)[] | null = null;
  #isBroken = false;
  #syncCount = 0;

  constructor() {
    this.fileSystem = {
      ...nodeFileSystem,
      open: async (path, mode, permissions) => this.#wrap(await nodeFileSystem.open(path, mode, permissions)),
    };
  }

  get waitingSyncs(): number {
    return this.#held?.length ?? 0;
  }

  /** Resolves when every fsync that is not held has finished. */
  async idle(): Promise<void> {
    do await new Promise((resolve) => setImmediate(resolve));
    while (this.#syncCount > this.waitingSyncs);
  }

  hold(): void {
    this.#held ??= [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = null;
    for (const go of held) go();
  }

  break(): void {
    this.#isBroken = true;
    this.release();
  }

  #wrap(handle: FileHandle): FileHandle {
    return {
      read: (target, position) => handle.read(target, position),
      writeSync: (source, length, position) => handle.writeSync(source, length, position),
      // Without the thread pool and O_DSYNC, a save reaches `datasync` within one iteration, which `idle` relies on.
      write: async (source, length, position) => handle.writeSync(source, length, position),
      truncate: (sizeBytes) => handle.truncate(sizeBytes),
      close: () => handle.close(),
      datasyncSync: () => {
        if (this.#held !== null)
          throw new Error("a disk that is held back cannot be waited for in this thread");
        if (this.#isBroken) throw Object.assign(new Error("EIO: i/o error, fdatasync"), { code: "EIO" });
        handle.datasyncSync();
      },
      datasync: async () => {
        this.#syncCount++;
        try {
          const held = this.#held;
          if (held !== null) await new Promise<void>((go) => held.push(go));
          if (this.#isBroken) throw Object.assign(new Error("EIO: i/o error, fdatasync"), { code: "EIO" });
          await handle.datasync();
        } finally {
          this.#syncCount--;
        }
      },
    };
  }
}

/** A member with its test controls. */
export interface TestMember {
  readonly server: EtcdServer;
  readonly clock: ManualClock;
  readonly disk: StoppableDisk;
  readonly lines: readonly string[];
  readonly config: ServerConfig;
}

/** Returns the configuration of a single-member cluster at level 0. Nothing listens on its peer URL. */
export function memberConfig(dataDir: string, options: Partial<ServerConfig> = {}): ServerConfig {
  return {
    name: "main",
    dataDir,
    walDir: null,
    snapshotCount: 10_000,
    heartbeatMs: 100,
    electionMs: 1_000,
    maxSnapshots: 5,
    maxWals: 5,
    initialCluster: "main=http://127.0.0.1:1",
    initialClusterState: "new",
    initialClusterToken: "etcd-cluster",
    initialAdvertisePeerUrls: ["http://127.0.0.1:1"],
    advertiseClientUrls: ["http://127.0.0.1:2"],
    strictReconfigCheck: false,
    forceNewCluster: false,
    takeOverV3Data: false,
    etcd3Peers: false,
    initialFeatureLevel: 0,
    ...options,
  };
}

/** Returns the inputs of a start-up step, on the real clock and disk. */
export function startContext(config: ServerConfig, lines: string[] = []): StartContext {
  return {
    config,
    logger: rememberingLogger(lines),
    paths: pathsOf(config.dataDir),
    fileSystem: nodeFileSystem,
    clock: systemClock,
    now: () => 0n,
    random: () => 0,
  };
}

/** Starts a single member and advances its clock until it is the leader and has published its attributes. */
export async function startSingle(
  config: ServerConfig,
  clock: ManualClock = new ManualClock(),
): Promise<TestMember> {
  const disk = new StoppableDisk();
  const lines: string[] = [];
  const server = await createServer(config, {
    logger: rememberingLogger(lines),
    clock,
    fileSystem: disk.fileSystem,
  });
  await advanceUntil(
    { clock, disk },
    () => server.clusterVersion !== null && lines.some((line) => line.includes("published")),
  );
  return { server, clock, disk, lines, config };
}

/**
 * Advances the clock one heartbeat at a time until `condition` holds, waiting for the real disk at each step.
 */
export async function advanceUntil(
  { clock, disk }: Pick<TestMember, "clock" | "disk">,
  condition: () => boolean,
): Promise<void> {
  while (!condition()) {
    clock.advance(100);
    for (let i = 0; i < 5; i++) await disk.idle();
  }
}

/** Creates a directory that is removed on disposal. */
export async function temporaryDirectory(): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await mkdtemp(join(tmpdir(), "kv-server-"));
  return {
    path,
    [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true }),
  };
}
