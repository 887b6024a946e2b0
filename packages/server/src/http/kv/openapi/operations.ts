// Describes /v2/keys for OpenAPI. The /kv/ operations derive from the route table.

import { z } from "zod";
import type { Responses, Schemas } from "../../routing/schemas.ts";

/** One method at one path. */
export interface Operation {
  /** The function name in generated clients. */
  readonly id: string;
  readonly summary: string;
  readonly query?: z.ZodRawShape | undefined;
  readonly headers?: z.ZodRawShape | undefined;
  readonly body?: z.ZodType | undefined;
  /** The media type of a body that is not JSON. */
  readonly bodyType?: string | undefined;
  readonly form?: z.ZodType;
  readonly responses: Responses;
}

/** Operations by method and path. */
export type Operations = Readonly<Record<string, Operation>>;

const flag = (about: string): z.ZodType => z.boolean().optional().describe(about);
const count = (about: string): z.ZodType => z.int().nonnegative().optional().describe(about);
const text = (about: string): z.ZodType => z.string().optional().describe(about);

/** Returns the operations of /v2/keys. */
export function v2Operations({ V2Event }: Schemas): Operations {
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
