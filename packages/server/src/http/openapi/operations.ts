// The operations of the OpenAPI description. Add an entry for each new route: openapi.test.ts fails if a route is
// missing, or if its parameters or its body differ from the schemas that its handler validates with.

import { z } from "zod";
import { txnBody } from "../kv/txn-body.ts";
import type { namedSchemas } from "./schemas.ts";

/** One method at one path. */
export interface Operation {
  /** The function name in generated clients. */
  readonly id: string;
  readonly summary: string;
  readonly query?: z.ZodRawShape;
  readonly headers?: z.ZodRawShape;
  readonly body?: z.ZodType;
  readonly form?: z.ZodType;
  /** By status: a JSON schema, the media type and description of a stream, or null for no body. */
  readonly responses: Readonly<Record<number, z.ZodType | readonly [type: string, about: string] | null>>;
  /** The body of any other status. Default: `Error`. */
  readonly error?: z.ZodType;
}

type Operations = Readonly<Record<`${string} /${string}`, Operation>>;
type Schemas = ReturnType<typeof namedSchemas>;

const flag = (about: string): z.ZodType => z.boolean().optional().describe(about);
const count = (about: string): z.ZodType => z.int().nonnegative().optional().describe(about);
const text = (about: string): z.ZodType => z.string().optional().describe(about);
const stale = (): z.ZodType => flag("Read the member's local state, which works without a quorum.");

/** Returns all operations by method and path. */
export function operations(schemas: Schemas): Operations {
  return { ...keyOperations(schemas), ...clusterOperations(schemas), ...v2Operations(schemas) };
}

function keyOperations({ TxnResult, TxnError }: Schemas): Operations {
  const lease = { id: z.string(), ttl: z.int() };
  const remaining = z.int().describe("The seconds until the lease expires.");
  const recursive = flag("Include all descendants, except hidden ones.");
  return {
    "GET /kv/watch": {
      id: "watchKeys",
      summary: "Stream changes",
      query: {
        key: z.array(z.string()).optional().describe("Up to 64 keys, which need not exist."),
        keyBase64: z.array(z.string()).optional(),
        recursive,
        initial: flag("Send the whole state at the start and instead of each gap."),
        from: count("The first index to send. Default: the next one."),
      },
      headers: { "Last-Event-ID": text("Resume after this event. Overrides from.") },
      responses: {
        200: ["text/event-stream", "Events named changes, progress, gap, reset, nodes and closed."],
      },
    },
    "GET /kv/list/{key}": {
      id: "listKeys",
      summary: "List a directory at one index",
      query: {
        recursive,
        stale: stale(),
        values: flag("Include the values. Default: true."),
        limit: z.int().positive().optional().describe("The maximum number of nodes. Default: all."),
        after: text("Continue after this full key, which need not exist."),
        afterBase64: z.string().optional(),
        unchangedSince: count("Return error 603 if the listing has changed after this index."),
      },
      responses: {
        200: ["application/x-ndjson", 'The line {"index"}, one Node per line, and {"end","more"}.'],
      },
    },
    "POST /kv/txn": {
      id: "transact",
      summary: "Check, read and write keys atomically; writes require feature level 1",
      query: { stale: stale() },
      body: txnBody,
      responses: { 200: TxnResult },
      error: TxnError,
    },
    "POST /kv/leases": {
      id: "grantLease",
      summary: "Grant a lease; requires feature level 1",
      body: z.strictObject({ ttl: z.int().positive().describe("In seconds, at most 24 hours.") }),
      responses: { 201: z.object(lease) },
    },
    "GET /kv/leases": {
      id: "listLeases",
      summary: "List all leases; requires root",
      query: { stale: stale() },
      responses: {
        200: z.object({
          leases: z.array(z.object({ ...lease, remaining, keyCount: z.int(), owner: z.string().optional() })),
        }),
      },
    },
    "GET /kv/leases/{id}": {
      id: "getLease",
      summary: "Get a lease and its keys",
      query: { stale: stale() },
      responses: {
        200: z.object({
          ...lease,
          remaining,
          keys: z.array(z.string()),
          keysBase64: z.array(z.string()).optional(),
        }),
      },
    },
    "POST /kv/leases/{id}/renew": {
      id: "renewLease",
      summary: "Renew a lease",
      responses: { 200: z.object(lease) },
    },
    "DELETE /kv/leases/{id}": {
      id: "revokeLease",
      summary: "Revoke a lease and delete its keys",
      responses: { 200: z.object({ id: z.string(), index: z.int() }) },
    },
  };
}

function clusterOperations({ Member }: Schemas): Operations {
  const level = z.int().nonnegative();
  return {
    "GET /kv/features": {
      id: "getFeatures",
      summary: "Get the feature level and the supported features",
      responses: { 200: z.object({ level, features: z.array(z.string()) }) },
    },
    "GET /kv/openapi.json": {
      id: "getOpenApi",
      summary: "Get this description",
      responses: { 200: z.record(z.string(), z.unknown()) },
    },
    "PUT /kv/level": {
      id: "raiseFeatureLevel",
      summary: "Permanently raise the feature level; requires root",
      body: z.strictObject({ level }),
      responses: { 200: z.object({ level }) },
    },
    "GET /kv/backup": {
      id: "getBackup",
      summary: "Download a backup; requires root",
      query: { stale: stale(), record: flag("Record the time of a complete download. Default: true.") },
      responses: { 200: ["application/x-ndjson", "Three lines: a header, the snapshot and their SHA-256."] },
    },
    "POST /kv/backup/record": {
      id: "recordBackup",
      summary: "Record the current time as that of the last backup; requires root",
      responses: { 200: z.object({}) },
    },
    "POST /kv/verify": {
      id: "verifyState",
      summary: "Compare the members' state hashes; requires root",
      responses: {
        200: z.object({
          raftIndex: z.int(),
          equal: z.boolean(),
          members: z
            .record(z.string(), z.string().nullable())
            .describe("Hashes by member ID; null if unknown."),
        }),
      },
    },
    "POST /kv/leader": {
      id: "transferLeadership",
      summary: "Transfer leadership; send it to the leader as root",
      body: z.strictObject({
        id: z
          .string()
          .regex(/^[0-9a-f]{1,16}$/)
          .optional(),
      }),
      responses: { 200: z.object({ leader: z.string(), term: z.int() }) },
    },
    "GET /kv/members": {
      id: "listMembers",
      summary: "List the members",
      responses: { 200: z.object({ members: z.array(Member) }) },
    },
    "POST /kv/members": {
      id: "addLearner",
      summary: "Add a learner; requires root and feature level 1",
      body: z.strictObject({ peerURLs: z.array(z.string()).min(1), autoPromote: z.boolean().default(true) }),
      responses: { 201: Member },
    },
    "POST /kv/members/promote": {
      id: "promoteLearner",
      summary: "Make a learner that has caught up a voter; requires root and feature level 1",
      body: z.strictObject({ id: z.string().regex(/^[0-9a-f]{1,16}$/) }),
      responses: { 200: z.object({}) },
    },
  };
}

function v2Operations({ V2Event }: Schemas): Operations {
  const read = { recursive: flag("Include all descendants."), sorted: flag("Sort children by their bytes.") };
  const conditions = {
    prevValue: text("Require this value."),
    prevIndex: count("Require this modifiedIndex."),
  };
  const write = {
    value: text("Default: empty."),
    ttl: count("In seconds. Default: none."),
    dir: flag("Create a directory."),
    noValueOnSuccess: flag("Omit the nodes from the response."),
  };
  return {
    "GET /v2/keys/{key}": {
      id: "getKey",
      summary: "Read a key or a directory, or wait for a change",
      query: {
        ...read,
        quorum: flag("Make the read linearizable."),
        wait: flag("Wait for a change."),
        waitIndex: count("With wait: the first index to return."),
        stream: flag("With wait: keep sending one event per line."),
      },
      responses: { 200: V2Event },
    },
    "HEAD /v2/keys/{key}": {
      id: "headKey",
      summary: "Test whether a key exists",
      query: read,
      responses: { 200: null },
    },
    "PUT /v2/keys/{key}": {
      id: "setKey",
      summary: "Set, create, update or compare-and-swap a key",
      form: z.object({
        ...write,
        ...conditions,
        prevExist: flag("Require that the key exists, or that it does not."),
        refresh: flag("Set a new TTL, keep the value and notify no watchers."),
      }),
      responses: { 200: V2Event, 201: V2Event },
    },
    "POST /v2/keys/{key}": {
      id: "appendKey",
      summary: "Create an in-order key in a directory",
      form: z.object(write),
      responses: { 201: V2Event },
    },
    "DELETE /v2/keys/{key}": {
      id: "deleteKey",
      summary: "Delete or compare-and-delete a key",
      query: {
        ...conditions,
        dir: flag("Allow an empty directory."),
        recursive: flag("Delete a whole subtree."),
      },
      responses: { 200: V2Event },
    },
  };
}
