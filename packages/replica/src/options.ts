// The options of `startReplica` and their validation.

import type { ReplicatedMachine } from "@kv/raft/replica";
import { parsePeerUrl } from "@kv/rafthttp";
import { warningsOnly, type Logger } from "@kv/server";
import { z } from "zod";
import { StartError } from "./errors.ts";

/** PEM data for mTLS between members. The certificate must have the member's host in its SANs. */
export interface ReplicaTls {
  /** The CA. Any holder of a certificate from it can act as a member. */
  readonly ca: string | Buffer;
  readonly cert: string | Buffer;
  readonly key: string | Buffer;
}

/** Options for `startReplica`. */
export interface StartOptions<Command, Result> {
  /** The cluster's name. Members of clusters with different names never exchange messages. */
  readonly cluster: string;
  /** This member's name, which must be a key of `members`. */
  readonly id: string;
  /** This member's data directory. It is created if it is missing. */
  readonly dir: string;
  /**
   * The peer URL of each member, such as `http://10.0.0.1:7000`. For a new cluster it must be identical on all
   * members. Later it needs only this member, and other entries are tried before the stored addresses.
   */
  readonly members: Readonly<Record<string, string>>;
  /** The state machine, which must be empty. */
  readonly machine: ReplicatedMachine<Command, Result>;
  /**
   * If `dir` is empty, joins the running cluster through one of the other `members` instead of creating a cluster.
   * Ignored on later starts. Default false.
   */
  readonly join?: boolean;
  /** How long to keep trying to join. Default 30,000 ms. */
  readonly joinTimeoutMs?: number;
  /** The address to listen on, such as `0.0.0.0`. Default: the host and port of this member's URL. */
  readonly listen?: { readonly host?: string; readonly port?: number };
  /** Enables mTLS, and requires `https` URLs. Without it, any host that reaches the port can act as a member. */
  readonly tls?: ReplicaTls;
  /** The heartbeat interval. The election timeout is ten times as long. Default 100 ms. */
  readonly heartbeatMs?: number;
  /** The number of commands between snapshots. 64 MiB of commands also trigger one. Default 10,000. */
  readonly snapshotEntries?: number;
  /** Default: prints warnings and errors to stderr. */
  readonly logger?: Logger;
}

/** A cluster or member name. */
export const NAME: z.ZodType<string> = z
  .string()
  .regex(/^[\w.:-]{1,253}$/, "must be 1 to 253 letters, digits or the characters _ . : -");

/** A peer URL, normalized to its origin. */
export const PEER_URL: z.ZodType<string> = z.string().transform((text, context) => {
  try {
    const origin = parsePeerUrl(text);
    if (new URL(origin).port !== "0") return origin;
  } catch {
    // reported below
  }
  context.addIssue(`${JSON.stringify(text)} is not a URL such as http://10.0.0.1:7000`);
  return z.NEVER;
});

const method = z.custom((value) => typeof value === "function", "must be a function");
const pem = z.union([z.string().min(1), z.instanceof(Uint8Array)]);

const OPTIONS = z.strictObject({
  cluster: NAME,
  id: NAME,
  dir: z.string().min(1),
  members: z.record(NAME, PEER_URL),
  machine: z.object({ apply: method, snapshot: method, restore: method }),
  join: z.boolean().default(false),
  joinTimeoutMs: z.number().positive().default(30_000),
  listen: z
    .strictObject({ host: z.string().min(1).optional(), port: z.int().min(1).max(65_535).optional() })
    .optional(),
  tls: z.strictObject({ ca: pem, cert: pem, key: pem }).optional(),
  heartbeatMs: z.number().min(1).default(100),
  snapshotEntries: z.int().positive().default(10_000),
  logger: z.object({ debug: method, info: method, warn: method, error: method }).optional(),
});

/** Validated options with their defaults. */
export interface Settings {
  readonly cluster: string;
  readonly id: string;
  readonly dir: string;
  /** This member's URL. */
  readonly address: string;
  readonly members: ReadonlyMap<string, string>;
  readonly join: boolean;
  readonly joinTimeoutMs: number;
  readonly listen: { readonly host: string; readonly port: number };
  readonly tls: ReplicaTls | null;
  readonly heartbeatMs: number;
  readonly snapshotEntries: number;
  readonly logger: Logger;
}

/** @throws {StartError} E_CONFIG naming the first invalid option. */
export function resolveOptions<Command, Result>(options: StartOptions<Command, Result>): Settings {
  const { data, error } = OPTIONS.safeParse(options);
  if (error !== undefined) {
    const [issue] = error.issues;
    throw invalid(issue?.path.join(".") ?? "", issue?.message ?? "");
  }
  const { cluster, id, dir, join, joinTimeoutMs, heartbeatMs, snapshotEntries } = data;
  const { tls = null, logger = warningsOnly } = options;
  const members = new Map(Object.entries(data.members));
  const address = members.get(id);
  if (address === undefined) throw invalid("members", `has no URL for this member, ${id}`);
  if (new Set(members.values()).size < members.size)
    throw invalid("members", "two members have the same URL");
  for (const [name, url] of members) {
    if (url.startsWith("https:") === (tls !== null)) continue;
    throw invalid(
      `members.${name}`,
      tls === null ? "an https URL needs the tls option" : "must be https with tls",
    );
  }
  const { hostname, port } = new URL(address);
  const listen = {
    host: data.listen?.host ?? hostname.replaceAll(/^\[|\]$/g, ""),
    port: data.listen?.port ?? Number(port || (tls === null ? 80 : 443)),
  };
  return {
    cluster,
    id,
    dir,
    address,
    members,
    join,
    joinTimeoutMs,
    listen,
    tls,
    heartbeatMs,
    snapshotEntries,
    logger,
  };
}

function invalid(option: string, reason: string): StartError {
  return new StartError("E_CONFIG", `${option === "" ? "options" : `option ${option}`}: ${reason}`);
}
