// Runs a single member with a data directory in the test's process.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { Client } from "@kv/client";
import { clientHandler, createServer, kvEngine, systemClock } from "@kv/server";
import type { Clock, Logger } from "@kv/server";
import { boundsOf } from "@kv/store/internal";
import type { KeyValue, RequestOp } from "@kv/store/internal";
import { expect } from "vitest";
import type { Confirm } from "../../src/cli/command.ts";
import { temporaryDirectory } from "./data.ts";
import { kvctl } from "./run-program.ts";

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
  /** Whether listings reject the parameter `hidden`, as those of 1.5 do. */
  hidesNames = false;
  /** The URL of every request. */
  readonly requests: string[] = [];
  /** Whether the first response to each write is replaced with a gateway's timeout page. */
  losesResponses = false;
  /** Answers prompts. Null means that there is no terminal. */
  confirm: Confirm | null = null;
  /** How far the member's clock is ahead of the test's. */
  clockOffsetMs = 0;
  #stop = (): Promise<void> => Promise.resolve();

  /** Starts or restarts the member, which then purges its old files. */
  async start(options: Partial<Parameters<typeof createServer>[0]> = {}): Promise<this> {
    await this.stop();
    const config = { name: "a", dataDir: this.dataDir, featureLevel: 3, ...options } as const;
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
    const answered = new Set<string | undefined>();
    const listener = await kvEngine((request) => {
      // A write's ID has a session and a number, unlike a read's question.
      const writeId = request.header("x-kv-write-id")?.match(/^\S+ \d+/)?.[0];
      if (this.losesResponses && writeId !== undefined && !answered.has(writeId)) {
        answered.add(writeId);
        return Promise.resolve(handler(request)).then(() => ({ status: 504, headers: [], body: "timeout" }));
      }
      this.requests.push(`${request.path}?${request.query}`);
      if (this.hidesNames && request.path.startsWith("/kv/list") && request.query.includes("hidden=")) {
        const error = {
          errorCode: 209,
          message: "Invalid field",
          cause: "unknown parameter hidden",
          index: 0,
        };
        return { status: 400, headers: [], body: JSON.stringify(error) };
      }
      const isBlocked = this.blocked.some((route) => request.path.startsWith(`/kv/${route}`));
      return isBlocked ? { status: 404, headers: [], body: "not found" } : handler(request);
    }, address);
    this.client = new Client({ endpoints: [listener.url], allowUnlistedKeys: true });
    this.#stop = async () => {
      await this.client.close();
      await listener.close();
      await server.close();
    };
    do await this.index();
    while (
      server.clusterVersion === null ||
      (await this.client.features()).level < (config.featureLevel ?? 0)
    );
    return this;
  }

  stop(): Promise<void> {
    return this.#stop();
  }

  async index(): Promise<number> {
    return (await this.client.keys.get("/", { quorum: true })).etcdIndex;
  }

  /** Adds an entry to the raft log that changes no key, which brings the next snapshot closer. */
  async addEntry(): Promise<void> {
    const response = await fetch(`${this.client.endpoints[0]}/v2/keys/never-written`, { method: "DELETE" });
    assert.equal(response.status, 404, await response.text());
  }

  /** Resolves once a snapshot has all changes so far. It needs a low `snapshotCount`. */
  async waitForSnapshot(): Promise<void> {
    const count = (): number =>
      readdirSync(join(this.dataDir, "member/snap")).filter((name) => name.endsWith(".snap")).length;
    for (const wanted = count() + 2; count() < wanted;) await this.addEntry();
  }

  /** Takes a backup and returns its path. */
  async backUp(): Promise<string> {
    return (await this.run("backup", "--to", join(this.#directory.path, "backups"))).stdout.trim();
  }

  /** The flags of `run` as a suggested command repeats them. */
  get targetFlags(): string {
    return `--endpoints=${this.client.endpoints.join()} --no-sync`;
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

const ALL = { key: "\0", rangeEnd: "\0" };
export const YEARS = 9_000_000_000;

export class V3Member extends TestMember {
  async commit(...success: RequestOp[]): Promise<number> {
    return (await this.server.v3.commit({ compare: [], success, failure: [] }, null)).header.revision;
  }

  async grant(): Promise<string> {
    return (await this.server.v3.grant({ id: null, ttl: YEARS, keptDepth: 0 }, null)).lease.id;
  }

  async keys(revision = 0): Promise<readonly KeyValue[]> {
    const numbers = { limit: 0, revision, sortOrder: 0, sortTarget: 0 };
    const filters = { minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 };
    const flags = { serializable: false, keysOnly: false, countOnly: false };
    const success = [{ requestRange: { ...ALL, ...numbers, ...filters, ...flags } }];
    const { responses } = await this.server.v3.read({ compare: [], success, failure: [] });
    return responses[0]!.responseRange!.kvs;
  }

  async values(): Promise<Record<string, string>> {
    return Object.fromEntries((await this.keys()).map(({ key, value }) => [key, String(value)]));
  }

  /** Runs a command, and checks that a v3 watcher sees one ordinary event for each key that changes, and no other. */
  async revert(...argv: (string | number)[]): Promise<string> {
    const [index, before] = [await this.index(), await this.keys()];
    const { exitCode, stderr } = await this.run(...argv, "--yes");
    expect(exitCode, stderr).toBe(0);
    const after = await this.keys();
    const old = new Map(before.map((kv) => [kv.key, kv]));
    const expected = before
      .filter(({ key }) => !after.some((kv) => kv.key === key))
      .map(({ key }) => `DELETE ${key}`);
    for (const kv of after) {
      const { value, createRevision = kv.modRevision, version = 0 } = old.get(kv.key) ?? {};
      if (value === kv.value) expect(kv).toEqual(old.get(kv.key));
      else {
        expect(kv).toMatchObject({ createRevision, version: version + 1 });
        expected.push(`PUT ${kv.key}`);
      }
    }
    const events = [...this.server.v3.keys.groupsFrom(index + 1)]
      .flatMap((group) => [...group.changes(boundsOf(ALL))])
      .flatMap((change) => (change === null ? [] : `${change.isDelete ? "DELETE" : "PUT"} ${change.kv.key}`));
    expect(events.toSorted()).toEqual(expected.toSorted());
    expect(await this.keys(index)).toEqual(before);
    return stderr;
  }
}

export function put(key: string, value: string, lease: string | null = null): RequestOp {
  return { requestPut: { key, value, lease, prevKv: false, ignoreValue: false, ignoreLease: false } };
}

export function del(key: string, rangeEnd = ""): RequestOp {
  return { requestDeleteRange: { key, rangeEnd, prevKv: false } };
}
