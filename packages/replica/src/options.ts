// The options of `startReplica` and their validation.

import { warningsOnly } from "@kv/http";
import type { ReplicatedMachine } from "@kv/raft/replica";
import { parsePeerUrl } from "@kv/rafthttp";
import { z } from "zod";
import { StartError } from "./errors.ts";
import { MemberLogger, type ReplicaLogger } from "./logger.ts";

/** PEM data for mTLS between members. The certificate must have the member's host in its SANs. */
export interface ReplicaTls {
  /** The CA. Any holder of a certificate from it can act as a member. */
  readonly ca: string | Buffer;
  readonly cert: string | Buffer;
  readonly key: string | Buffer;
}

/** Options for `startReplica`. */
export interface StartOptions<Command, Result, Machine = ReplicatedMachine<Command, Result>> {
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
  /** The state machine. It must be empty, unless it is a `PersistentMachine`. */
  readonly machine: Machine;
  /**
   * By default, any exception from `apply` but a `CommandError` stops this member. It only rejects a command
   * from before the upgrade of the cluster's last member of 1.5. True stops the member for
   * those commands too. False rejects every such command, so a local failure makes this member diverge.
   */
  readonly strict?: boolean;
  /** How long the cluster remembers a `requestId` at least. The leader's value counts. Default 30,000 ms. */
  readonly retryWindowMs?: number;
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
  /** Fixes the snapshot interval at this many commands or 64 MiB. Default: 10,000, and more for a large state. */
  readonly snapshotEntries?: number;
  /** `console`, a pino logger or your own. Default: prints warnings and errors to stderr. */
  readonly logger?: ReplicaLogger;
  /**
   * Called with each new value of `Replica.leader`, and with null once the replica stops. An exception is fatal.
   * A deposed leader may learn of it late, so two members can both believe that they lead.
   */
  readonly onLeaderChange?: (leader: string | null) => void;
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
  machine: z
    .object({
      apply: method.refine(
        (apply) => Reflect.get(Object(apply), Symbol.toStringTag) !== "AsyncFunction",
        "must be synchronous",
      ),
      snapshot: method,
      restore: method.optional(),
      restoreStream: method.optional(),
    })
    .refine(
      ({ restore, restoreStream }) => (restore ?? restoreStream) !== undefined,
      "needs restore or restoreStream",
    ),
  strict: z.boolean().optional(),
  retryWindowMs: z.number().positive().optional(),
  join: z.boolean().default(false),
  joinTimeoutMs: z.number().positive().default(30_000),
  listen: z
    .strictObject({ host: z.string().min(1).optional(), port: z.int().min(1).max(65_535).optional() })
    .optional(),
  tls: z.strictObject({ ca: pem, cert: pem, key: pem }).optional(),
  heartbeatMs: z.number().min(1).default(100),
  snapshotEntries: z.int().positive().optional(),
  logger: z.object({ debug: method, info: method, warn: method, error: method }).optional(),
  onLeaderChange: method.optional(),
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
  /** The options that are passed on to `runReplica`. */
  readonly driver: Pick<
    StartOptions<never, never>,
    "strict" | "heartbeatMs" | "snapshotEntries" | "retryWindowMs"
  >;
  readonly logger: MemberLogger;
  readonly onLeaderChange: (leader: string | null) => void;
}

/** @throws {StartError} E_CONFIG naming the first invalid option. */
export function resolveOptions(options: StartOptions<never, never, unknown>): Settings {
  const data = parseOptions(OPTIONS, options);
  const { cluster, id, dir, join, joinTimeoutMs, strict, heartbeatMs, snapshotEntries, retryWindowMs } = data;
  const { tls = null, logger = warningsOnly, onLeaderChange = () => {} } = options;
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
    driver: {
      ...(strict === undefined ? {} : { strict }),
      heartbeatMs,
      ...(snapshotEntries === undefined ? {} : { snapshotEntries }),
      ...(retryWindowMs === undefined ? {} : { retryWindowMs }),
    },
    logger: new MemberLogger(logger, { member: id }),
    onLeaderChange,
  };
}

/** Validates options against a schema. @throws {StartError} E_CONFIG naming the first invalid option. */
export function parseOptions<T>(schema: z.ZodType<T>, options: unknown): T {
  const result = schema.safeParse(options);
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  throw invalid(issue?.path.join(".") ?? "", issue?.message ?? "");
}

function invalid(option: string, reason: string): StartError {
  return new StartError("E_CONFIG", `${option === "" ? "options" : `option ${option}`}: ${reason}`);
}
