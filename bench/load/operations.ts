// Defines the operations and the keys they need. The requests themselves are in load.lua.

import { keys } from "../../testing/harness/keys.ts";
import { keyWriter } from "./key-writer.ts";
import { PEERS, type Program } from "../harness/programs.ts";

/** A directory of keys named 0, 1, 2 and so on. */
interface Filling {
  readonly directory: string;
  readonly count: number;
  readonly sizeBytes: number;
}

interface OperationPlan {
  /** The name in the summary table and the chart. */
  readonly title: string;
  readonly filling: Filling | null;
  /** Whether it goes through raft, which makes the cluster size relevant. */
  readonly isReplicated: boolean;
  /** The programs besides kvd that have an equivalent. Default: etcd's v2 API. */
  readonly others?: readonly Program[];
  /** The request in load.lua. Default: the operation's name. */
  readonly request?: "get" | "put";
  readonly featureLevel?: 3;
  /** Additional flags for kvd. */
  readonly flags?: readonly string[];
  readonly hasTls?: true;
  readonly hasPassword?: true;
  /** Set if each request uses a new connection. */
  readonly reconnects?: true;
  /** Set if it creates keys. They are deleted after each sample. */
  readonly grows?: true;
  /** The default connection count. If absent, the whole sweep runs. */
  readonly connections?: number;
}

/** The value of a small key. */
export const VALUE = "v".repeat(64);

/** The keys that most scenarios use. */
export const SMALL: Filling = { directory: "/bench", count: 1_000, sizeBytes: 64 };
const LARGE: Filling = { directory: "/bench-64k", count: 1_000, sizeBytes: 65_536 };
const LIST: Filling = { directory: "/bench-list", count: 10_000, sizeBytes: 64 };
const SHORT_LIST: Filling = { directory: "/bench-list10", count: 10, sizeBytes: 64 };

const GET = { request: "get", filling: SMALL, isReplicated: false, connections: 64 } as const;
const PUT = { request: "put", filling: SMALL, isReplicated: true, connections: 64 } as const;
// etcd's v2 API runs bcrypt for each request. With more connections, much of its work would be unfinished at the
// end of a sample.
const PASSWORD = { hasTls: true, hasPassword: true, connections: 16 } as const;

const PLANS = {
  get: { title: "Local GET", filling: SMALL, isReplicated: false, others: [...PEERS, "floor"] },
  miss: { title: "GET of a missing key", filling: null, isReplicated: false, connections: 64 },
  qget: { title: "Linearizable GET", filling: SMALL, isReplicated: true, others: [...PEERS, "floor"] },
  put: { title: "PUT", filling: SMALL, isReplicated: true, others: [...PEERS, "floor"] },
  cas: { title: "Compare-and-swap", filling: SMALL, isReplicated: true, connections: 64 },
  create: {
    title: "Create",
    filling: null,
    isReplicated: true,
    grows: true,
    connections: 64,
    others: ["etcd", "floor"],
  },
  post: { title: "In-order POST", filling: null, isReplicated: true, grows: true, connections: 64 },
  // Responses are 1 MB, so a few connections saturate the CPUs. With more, unfinished responses at the end of
  // a sample would inflate the CPU time per request.
  list: { title: "List of 10,000 keys", filling: LIST, isReplicated: false, connections: 4 },
  list10: { title: "List of 10 keys", filling: SHORT_LIST, isReplicated: false, connections: 64 },
  get64k: { title: "GET of 64 KB", filling: LARGE, isReplicated: false, connections: 16 },
  put64k: {
    title: "PUT of 64 KB",
    filling: LARGE,
    isReplicated: true,
    connections: 16,
    others: ["etcd", "floor"],
  },
  mixed: { title: "Nine GETs per PUT", filling: SMALL, isReplicated: true, connections: 64 },
  "get-tls": { ...GET, title: "GET over TLS", hasTls: true, others: [...PEERS, "floor"] },
  "put-tls": { ...PUT, title: "PUT over TLS", hasTls: true, others: [...PEERS, "floor"] },
  "put-audit": { ...PUT, title: "PUT with an audit log", others: [], flags: ["--audit-log=audit.log"] },
  "get-password": { ...GET, ...PASSWORD, title: "GET over TLS with a password" },
  "put-password": { ...PUT, ...PASSWORD, title: "PUT over TLS with a password" },
  "get-connect": {
    ...GET,
    title: "GET on a new connection",
    reconnects: true,
    others: ["etcd", "consul", "floor"],
  },
  "kv-read": {
    title: "Linearizable /kv/txn read",
    filling: SMALL,
    isReplicated: true,
    connections: 64,
    others: [],
  },
  "kv-write": {
    title: "/kv/txn with one write",
    filling: SMALL,
    isReplicated: true,
    connections: 64,
    others: [],
    featureLevel: 3,
  },
  "raw-qget": {
    title: "Linearizable /kv/raw GET",
    filling: SMALL,
    isReplicated: true,
    connections: 64,
    others: [],
  },
  "raw-get": { title: "Stale /kv/raw GET", filling: SMALL, isReplicated: false, connections: 64, others: [] },
  "raw-put": { title: "/kv/raw PUT", filling: SMALL, isReplicated: true, connections: 64, others: [] },
  "id-put": { title: "PUT with a write ID", filling: SMALL, isReplicated: true, connections: 64, others: [] },
  "id-txn": {
    title: "One-write txn with a write ID",
    filling: SMALL,
    isReplicated: true,
    connections: 64,
    others: [],
  },
  "kv-list10": {
    title: "Stale /kv/list of 10 keys",
    filling: SHORT_LIST,
    isReplicated: false,
    connections: 64,
    others: [],
  },
  "kv-list": {
    title: "Stale /kv/list of 10,000 keys",
    filling: LIST,
    isReplicated: false,
    connections: 4,
    others: [],
  },
} as const satisfies Readonly<Record<string, OperationPlan>>;

export type Operation = keyof typeof PLANS;

/** All operations, in the order of the table. */
export const OPERATIONS = Object.keys(PLANS) as readonly Operation[];

export function planOf(operation: Operation): OperationPlan {
  return PLANS[operation];
}

/** Concurrent writers. Filling the list sequentially would take 30 s on three members. */
const WRITERS = 50;

/** Creates the keys that the operation reads or overwrites. */
export async function fill(url: string, operation: Operation, program: Program = "kvd"): Promise<void> {
  const { filling } = planOf(operation);
  if (filling === null) return;
  const value = "v".repeat(filling.sizeBytes);
  await using client = keyWriter(program, url, WRITERS);
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < filling.count) await client.put(`${filling.directory}/${next++}`, value);
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Deletes a sample's directory. @throws {Error} if it is missing, which means the sample wrote nothing. */
export async function removeAll(url: string, directory: string): Promise<void> {
  const { status, body } = await keys("DELETE", url, `${directory}?recursive=true`);
  if (status !== 200) throw new Error(`DELETE ${directory} returned ${status}: ${JSON.stringify(body)}`);
}
