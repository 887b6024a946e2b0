// Rehearses `kvd --replace-etcd3` for `data inspect`, with kvd's own reader and decision. The exported types are part of
// the `-o json` schema.

import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import {
  decideTakeover,
  keysBytesFor,
  BASE_LEVEL,
  readEtcdMember,
  StartError,
  type EtcdReport,
  type Survey,
} from "@kv/server/internal/backend";
import { allocate, budgetBytes, limitsFor, processLimits } from "@kv/server/internal/memory";
import { nodeFileSystem } from "@kv/wal";
import type { MemberPaths } from "./locate.ts";
import { line } from "./report-text.ts";

interface Obstacle {
  readonly reason: string;
  readonly hint: string;
}

/** The result for one directory or snapshot. */
export interface TakeoverReport {
  /** Null if an obstacle has prevented reading the database. */
  readonly data: (Omit<Survey, "obstacles"> & ReturnType<typeof limitsFor>) | null;
  readonly obstacles: readonly Obstacle[];
}

/** The result for all directories together. */
export interface TakeoverVerdict {
  readonly outcome: "possible" | "not possible" | "undecided";
  readonly reason: string;
  readonly hint: string | null;
}

const HAS_OBSTACLES: TakeoverVerdict = { outcome: "not possible", reason: "see the obstacles", hint: null };

const V2_HINT =
  "kvd needs --enable-v2=true to take over the v2 keys and users, or --enable-v2=false to omit them";

/** A rehearsal takes several times as long as the rest of an inspection, so it is opt-in for larger directories. */
const DEFAULT_MAX_BYTES = 100_000_000;

/** Collects the directories of one etcd cluster. */
export class Rehearsal {
  readonly #reports: EtcdReport[] = [];
  #hasObstacles = false;
  /** The heap with which kvctl could load the keys that it has omitted, or 0. */
  #missingHeapMiB = 0;
  #hasSkipped = false;
  readonly #isRequested: boolean;

  constructor(isRequested: boolean) {
    this.#isRequested = isRequested;
  }

  /** Returns undefined if it skips the directory. */
  async add(place: MemberPaths): Promise<TakeoverReport | undefined> {
    let found: TakeoverReport = { data: null, obstacles: [] };
    let isSingle = false;
    try {
      if (!this.#isRequested && (await sizeBytesOf(place)) > DEFAULT_MAX_BYTES) {
        this.#hasSkipped = true;
        return undefined;
      }
      const { report } = await readEtcdMember(place, {
        fileSystem: nodeFileSystem,
        level: BASE_LEVEL,
        enableV2: true,
        pause: setImmediate,
        budgetBytes(memberCount) {
          isSingle = memberCount === 1;
          return ownBudgetBytes();
        },
        onSurvey: (survey, hasKeys) => {
          found = takeoverReportOf(survey, isSingle);
          if (!hasKeys) this.#missingHeapMiB = limitsFor(survey.neededBytes, "clustered").heapMiB;
        },
      });
      this.#reports.push(report);
      return found;
    } catch (error) {
      // kvd would exit with this error. The rest of the inspection describes corrupt files.
      if (!(error instanceof Error)) throw error;
      this.#hasObstacles = true;
      return found.obstacles.length > 0 ? found : { ...found, obstacles: [obstacleOf(error)] };
    }
  }

  /** Returns undefined if no directory was added. */
  verdict(): TakeoverVerdict | undefined {
    const reports = this.#reports;
    if (this.#hasObstacles) return HAS_OBSTACLES;
    if (this.#hasSkipped)
      return {
        outcome: "undecided",
        reason: "large directories are rehearsed on request",
        hint: "add --takeover",
      };
    if (reports.length === 0) return undefined;
    const hint = "stop etcd, and inspect one directory of each member in one command";
    const countOf = (field: "id" | "clusterId"): number => new Set(reports.map((one) => one[field])).size;
    if (countOf("clusterId") > 1 || countOf("id") < reports.length)
      return { outcome: "undecided", reason: "these are not distinct members of one cluster", hint };
    const decision = decideTakeover(reports);
    if (decision.outcome === "convert") {
      const { id, name } = decision.plan.source;
      return {
        outcome: "possible",
        reason: `kvd --replace-etcd3 would use the data of ${name || id}`,
        hint: reports.some(({ v2 }) => v2 === "merged") ? V2_HINT : null,
      };
    }
    if (decision.outcome === "wait") {
      const names = decision.missing.map(({ id, name }) => name || id).join(", ");
      return { outcome: "undecided", reason: `no obstacle so far, but kvd also needs ${names}`, hint };
    }
    if (this.#missingHeapMiB === 0 || decision.error.fields?.["raftIndex"] === undefined)
      return { outcome: "not possible", ...obstacleOf(decision.error) };
    return {
      outcome: "undecided",
      reason: "kvctl has too little memory to check the last WAL entries against the keys",
      hint: `run kvctl with as much memory as a cluster member, and NODE_OPTIONS=--max-old-space-size=${this.#missingHeapMiB}`,
    };
  }
}

/** Returns the size of the largest store that kvctl loads for a rehearsal. It leaves room for a second one. */
export function ownBudgetBytes(): number {
  return allocate(budgetBytes(processLimits(), "clustered")).keysBytes;
}

export function takeoverReportOf({ obstacles, ...data }: Survey, isSingle: boolean): TakeoverReport {
  return {
    data: {
      ...data,
      ...limitsFor(keysBytesFor(data.neededBytes, data.leaseCount), isSingle ? "single" : "clustered"),
    },
    obstacles: obstacles.map(({ message, hint }) => ({ reason: message, hint })),
  };
}

export function snapshotVerdict({ obstacles }: TakeoverReport): TakeoverVerdict {
  if (obstacles.length > 0) return HAS_OBSTACLES;
  return {
    outcome: "possible",
    reason: "no obstacle in the v3 data; a snapshot cannot show whether etcd also has v2 keys",
    hint: "to find v2 keys, inspect a copy of each member's data directory",
  };
}

/** Returns the lines of the text report. */
export function takeoverLines(
  report: TakeoverReport | undefined,
  verdict: TakeoverVerdict | undefined,
): string[] {
  const lines: string[] = [];
  if (report?.data) {
    const { data } = report;
    lines.push(
      line(
        "converts",
        `v3 keys: ${data.keyCount} at revision ${data.revision}, v2 keys: ${data.v2KeyCount}, leases: ${data.leaseCount}`,
      ),
      line(
        "",
        `v3 users: ${data.userCount}, roles: ${data.roleCount}, authentication ${data.isAuthEnabled ? "on" : "off"}`,
      ),
      line(
        "memory",
        `${Math.ceil(data.neededBytes / 2 ** 20)} MiB of keys; give each member at least ${data.memoryMiB} MiB of memory`,
      ),
      line("", `and ${data.heapMiB} MiB of heap (NODE_OPTIONS=--max-old-space-size=${data.heapMiB})`),
    );
    if (keysBytesFor(data.neededBytes, data.leaseCount) > data.neededBytes)
      lines.push(line("", "the leases need that much; kvd rejects a takeover whose leases do not fit"));
    if (data.isAuthEnabled && data.v2KeyCount > 0) lines.push(line("", "v2 clients will also need a user"));
    if (data.userCount > 0)
      lines.push(line("", "certificates will log in to kvctl and the console only with --client-cert-user"));
  }
  for (const { reason, hint } of report?.obstacles ?? [])
    lines.push(line("obstacle", reason), line("", hint));
  if (verdict) lines.push(line("takeover", `${verdict.outcome}: ${verdict.reason}`));
  if (verdict?.hint) lines.push(line("", verdict.hint));
  return lines;
}

async function sizeBytesOf({ wal, snap }: MemberPaths): Promise<number> {
  let sizeBytes = 0;
  for (const directory of [wal, snap])
    for (const name of await nodeFileSystem.list(directory))
      if (!name.endsWith(".tmp"))
        sizeBytes += (await nodeFileSystem.status(join(directory, name)))?.sizeBytes ?? 0;
  return sizeBytes;
}

function obstacleOf(error: Error): Obstacle {
  const fields = error instanceof StartError ? error.fields : undefined;
  return {
    reason: String(fields?.["reason"] ?? error.message),
    hint: String(fields?.["hint"] ?? "stop the member and copy the directory again"),
  };
}
