// Starts replicas in the test's process, on real directories and ports.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { warningsOnly } from "@kv/http";
import { onTestFinished } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import { startReplica, type AnyMachine, type DurableReplica, type StartOptions } from "../src/index.ts";

/** Leaves time for elections on a loaded machine. */
export const PATIENT = { timeoutMs: 60_000 };

/** Appends each command to a list and returns its position, counted from 1. */
export class Ledger {
  lines: string[] = [];
  restoreCount = 0;
  apply(line: string): number {
    return this.lines.push(line);
  }
  snapshot(): Uint8Array {
    return Buffer.from(JSON.stringify(this.lines));
  }
  restore(data: Uint8Array): void {
    this.lines = JSON.parse(new TextDecoder().decode(data)) as string[];
    this.restoreCount++;
  }
}

export interface Member {
  readonly replica: DurableReplica<string, number>;
  readonly machine: Ledger;
}

/** The directories and addresses of one test. */
export class Site {
  readonly root = mkdtempSync(join(tmpdir(), "kv-replica-"));
  /** The codes of all logged warnings and errors. */
  readonly codes: unknown[] = [];
  readonly #running: Member[] = [];

  constructor() {
    onTestFinished(async () => {
      await this.stopAll();
      rmSync(this.root, { recursive: true });
    });
  }

  /** Returns a member list with unused addresses. */
  async addresses<Id extends string>(ids: readonly Id[], scheme = "http"): Promise<Record<Id, string>> {
    const pairs = await Promise.all(ids.map(async (id) => [id, `${scheme}://127.0.0.1:${await freePort()}`]));
    return Object.fromEntries(pairs) as Record<Id, string>;
  }

  async start(
    id: string,
    members: Record<string, string>,
    options: Partial<StartOptions<string, number, AnyMachine<string, number>>> = {},
  ): Promise<Member> {
    const machine = new Ledger();
    const record = (_: string, fields?: Readonly<Record<string, unknown>>): void =>
      void this.codes.push(fields?.code);
    const logger = { ...warningsOnly, warn: record, error: record };
    const defaults = {
      cluster: "test",
      dir: join(this.root, id),
      heartbeatMs: 30,
      snapshotEntries: 10,
      logger,
    };
    const member = {
      machine,
      replica: await startReplica({ ...defaults, id, members, machine, ...options }),
    };
    this.#running.push(member);
    return member;
  }

  /** Starts all listed members, and waits until each has had a command applied. */
  async startAll<Id extends string>(
    members: Record<Id, string>,
    options: Partial<StartOptions<string, number, AnyMachine<string, number>>> = {},
  ): Promise<Record<Id, Member>> {
    const all = await Promise.all(Object.keys(members).map((id) => this.start(id, members, options)));
    await Promise.all(all.map(({ replica }) => replica.propose(replica.id, PATIENT)));
    return Object.fromEntries(all.map((member) => [member.replica.id, member])) as Record<Id, Member>;
  }

  async stopAll(): Promise<void> {
    await Promise.all(this.#running.splice(0).map(({ replica }) => replica.stop()));
  }

  wipe(...path: readonly string[]): void {
    rmSync(join(this.root, ...path), { recursive: true });
  }
}

/** Returns a member's lines after a linearizable read. */
export async function linesOf({ replica, machine }: Member): Promise<readonly string[]> {
  await replica.read(PATIENT);
  return machine.lines;
}
