// A test cluster member: fixed addresses, a data directory, and a restartable process.

import { mkdtemp, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, nextHost } from "./addresses.ts";
import { serverCommand, ServerProcess } from "./server-process.ts";
import type { Command, Exit } from "./server-process.ts";

/** Matches the line that a member logs when it is ready. etcd 3.5 changed the text. */
export const IS_PUBLISHED = /published (?:\{Name:|local member to cluster)/;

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
  /** Additional environment variables for the process. */
  env: Readonly<Record<string, string>> = {};
  #process: ServerProcess | null = null;
  #moveCount = 0;

  /** Prefer `newMember` and `startSingle`. */
  constructor(options: { name: string; dir: string; clientUrl: string; peerUrl: string; command?: Command }) {
    this.name = options.name;
    this.dir = options.dir;
    this.clientUrl = options.clientUrl;
    this.peerUrl = options.peerUrl;
    this.#command = options.command ?? null;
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
    this.#process = new ServerProcess([...this.flags(), ...extraFlags], {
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
export async function newMember(name: string, command: Command = serverCommand()): Promise<Member> {
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  return new Member({
    name,
    dir: await mkdtemp(join(tmpdir(), "kvd-test-")),
    clientUrl: `http://${host}:${client}`,
    peerUrl: `http://${host}:${peer}`,
    command,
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
