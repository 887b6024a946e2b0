// Runs a single member with a data directory in the test's process.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { Client } from "@kv/client";
import { clientHandler, createServer, kvEngine, systemClock } from "@kv/server";
import type { Clock, Logger, ServerOptions } from "@kv/server";
import type { Confirm } from "../cli/command.ts";
import { temporaryDirectory } from "../data/data.test.support.ts";
import { kvctl } from "../run-program.test.support.ts";

const ignore = (): void => {};
const logger: Logger = {
  debug: ignore,
  info: ignore,
  notice: ignore,
  warn: ignore,
  error: ignore,
  child: () => logger,
};

/** Shortens the interval of SYNC entries, which give changes their time. */
const clock: Clock = {
  ...systemClock,
  after: (delayMs, callback) => systemClock.after(delayMs === 500 ? 100 : delayMs, callback),
};

export class TestMember {
  readonly #directory = temporaryDirectory();
  readonly dataDir: string = join(this.#directory.path, "data");
  client!: Client;
  server!: Awaited<ReturnType<typeof createServer>>;
  /** Whether a purge has finished and removed a file since the last start. */
  hasPurged = false;
  /** The routes under /kv/ that the member pretends not to have, such as `history` and `files`. */
  blocked: readonly string[] = [];
  /** The URL of every request. */
  readonly requests: string[] = [];
  /** Answers prompts. Null means that there is no terminal. */
  confirm: Confirm | null = null;
  /** How far the member's clock is ahead of the test's. */
  clockOffsetMs = 0;
  #stop = (): Promise<void> => Promise.resolve();

  /** Starts or restarts the member, which then purges its old files. */
  async start(options: Partial<ServerOptions> = {}): Promise<this> {
    await this.stop();
    const config = { name: "a", dataDir: this.dataDir, featureLevel: 1, ...options } as const;
    this.hasPurged = false;
    const observer: Logger = {
      ...logger,
      info: (message) => void (this.hasPurged ||= message === "purged file"),
      child: () => observer,
    };
    const now = (): bigint => systemClock.unixNanos() + BigInt(this.clockOffsetMs) * 1_000_000n;
    const server = await createServer(config, { logger: observer, clock: { ...clock, unixNanos: now } });
    this.server = server;
    const address = { host: "127.0.0.1", port: 0, tls: null, logger };
    const handler = clientHandler(server, { logger, now });
    const listener = await kvEngine((request) => {
      this.requests.push(`${request.path}?${request.query}`);
      const isBlocked = this.blocked.some((route) => request.path.startsWith(`/kv/${route}`));
      return isBlocked ? { status: 404, headers: [], body: "not found" } : handler(request);
    }, address);
    this.client = new Client({ endpoints: [listener.url] });
    this.#stop = async () => {
      await this.client.close();
      await listener.close();
      await server.close();
    };
    do await this.index();
    while (
      server.clusterVersion === null ||
      (config.featureLevel > 0 && (await this.client.features()).level < config.featureLevel)
    );
    return this;
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  async index(): Promise<number> {
    return (await this.client.keys.get("/", { quorum: true })).etcdIndex;
  }

  /** Resolves once a snapshot has all changes so far. It needs a low `snapshotCount`. */
  async waitForSnapshot(): Promise<void> {
    const count = (): number =>
      readdirSync(join(this.dataDir, "member/snap")).filter((name) => name.endsWith(".snap")).length;
    for (const wanted = count() + 2; count() < wanted;) await this.index();
  }

  /** Takes a backup and returns its path. */
  async backUp(): Promise<string> {
    return (await this.run("backup", "--to", join(this.#directory.path, "backups"))).stdout.trim();
  }

  run(...argv: readonly (string | number)[]): ReturnType<typeof kvctl> {
    return kvctl(
      ["--no-sync", "--endpoints", this.client.endpoints.join(), ...argv.map(String)],
      {},
      this.confirm,
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    this.#directory[Symbol.dispose]();
  }
}
