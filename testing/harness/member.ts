// A test cluster member: fixed addresses, a data directory, and a restartable process.

import { existsSync } from "node:fs";
import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import process from "node:process";
import { freePorts, nextHost } from "./addresses.ts";
import { serverCommand, ServerProcess } from "./server-process.ts";
import type { Command, Exit } from "./server-process.ts";

/** Matches the line that a member logs when it is ready. etcd 3.5 changed the text. */
export const IS_PUBLISHED = /published (?:\{Name:|local member to cluster)/;

/**
 * The timeouts of a kvd process. "production" keeps kvd's defaults, for tests of failover and of timeouts.
 * "relaxed" keeps a loaded machine from causing elections and request timeouts. etcd always keeps its defaults,
 * because its startup time and its minimum lease TTL grow with its election timeout.
 */
export type Timeouts = "relaxed" | "production";

/** Benchmarks also use the harness, and must measure kvd's defaults. */
const DEFAULT_TIMEOUTS: Timeouts = process.env["VITEST"] === undefined ? "production" : "relaxed";

/**
 * Also raises the request timeout from 7 s to 11 s. A higher value would slow the tests, because a restarted
 * cluster waits for one to two election timeouts.
 */
const RELAXED_FLAGS = ["--election-timeout=3000"];

/** The flags that select a feature level, take it from elsewhere, or select a mode that has none. */
const DECIDES_LEVEL =
  /^--?(?:(?:initial-)?feature-level|replace-etcd3|etcd3-peers|config-file|gateway|proxy)(?:=|$)|\b(?:auto|existing)$/;

/** Options for `newMember` and the clusters. */
export interface TimeoutOptions {
  /** Applies to every start. Default: "relaxed" in tests. */
  readonly timeouts?: Timeouts | undefined;
}

interface MemberOptions extends TimeoutOptions {
  readonly name: string;
  readonly dir: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly command?: Command;
}

/**
 * A member whose addresses and directory persist across restarts. Disposing of it kills the process and
 * deletes the directory.
 */
export class Member implements AsyncDisposable {
  readonly name: string;
  readonly dir: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly #command: Command | null;
  readonly #timeouts: Timeouts;
  /** Additional environment variables for the process. */
  env: Readonly<Record<string, string>> = {};
  /** The level of a cluster that kvd creates if no flag selects one. etcd 2's recordings need 0. Null leaves it to kvd. */
  initialLevel: 0 | null = 0;
  #process: ServerProcess | null = null;
  #moveCount = 0;

  /** Prefer `newMember` and `startSingle`. */
  constructor(options: MemberOptions) {
    this.name = options.name;
    this.dir = options.dir;
    this.clientUrl = options.clientUrl;
    this.peerUrl = options.peerUrl;
    this.#command = options.command ?? null;
    this.#timeouts = options.timeouts ?? DEFAULT_TIMEOUTS;
  }

  get dataDir(): string {
    return join(this.dir, "data");
  }

  /** The current or most recent process. */
  get process(): ServerProcess {
    if (this.#process === null) throw new Error(`${this.name} was never started`);
    return this.#process;
  }

  /** Returns the flags that every start uses. */
  flags(): readonly string[] {
    return Object.entries({
      "--name": this.name,
      "--data-dir": this.dataDir,
      "--listen-client-urls": this.clientUrl,
      "--advertise-client-urls": this.clientUrl,
      "--listen-peer-urls": this.peerUrl,
      "--initial-advertise-peer-urls": this.peerUrl,
    }).flat();
  }

  /** Starts the process without waiting for it. `extraFlags` override the member's own flags. */
  spawn(extraFlags: readonly string[] = [], command = this.#command ?? serverCommand()): ServerProcess {
    const isRelaxed = this.#timeouts === "relaxed" && !basename(command[0]).startsWith("etcd");
    const isKvd = command.some((word) => ["kvd", "main.js"].includes(basename(word)));
    const createsCluster = !existsSync(this.dataDir) && !extraFlags.some((flag) => DECIDES_LEVEL.test(flag));
    const needsLevel = isKvd && createsCluster && this.initialLevel !== null;
    const defaults = [
      ...(isRelaxed ? RELAXED_FLAGS : []),
      ...(needsLevel ? [`--initial-feature-level=${this.initialLevel}`] : []),
    ];
    this.#process = new ServerProcess([...this.flags(), ...defaults, ...extraFlags], {
      command,
      cwd: this.dir,
      env: this.env,
    });
    return this.#process;
  }

  /** Starts the process and waits until the member has published its attributes and serves requests. */
  async start(extraFlags: readonly string[] = []): Promise<void> {
    await this.spawn(extraFlags).logged(IS_PUBLISHED);
  }

  /** Kills the process with SIGKILL. */
  crash(): Promise<Exit> {
    return this.process.kill("SIGKILL");
  }

  /** Renames the data directory of the stopped member, so that it starts empty. */
  moveDataAside(): Promise<void> {
    return rename(this.dataDir, `${this.dataDir}.${++this.#moveCount}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process?.[Symbol.asyncDispose]();
    await rm(this.dir, { recursive: true, force: true });
  }
}

/** Creates a member without starting it. `command` defaults to the program under test. */
export async function newMember(
  name: string,
  command: Command = serverCommand(),
  { timeouts }: TimeoutOptions = {},
): Promise<Member> {
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  return new Member({
    name,
    dir: await mkdtemp(join(tmpdir(), "kvd-test-")),
    clientUrl: `http://${host}:${client}`,
    peerUrl: `http://${host}:${peer}`,
    command,
    timeouts,
  });
}

/** Returns the --initial-cluster flag for these members. */
export function initialCluster(members: readonly Member[]): readonly string[] {
  return ["--initial-cluster", members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",")];
}

/** Starts a single-member cluster and waits until it serves. */
export async function startSingle(extraFlags: readonly string[] = []): Promise<Member> {
  const member = await newMember("single");
  try {
    await member.start([...initialCluster([member]), ...extraFlags]);
  } catch (error) {
    await member[Symbol.asyncDispose]();
    throw error;
  }
  return member;
}
