// The named schemas of the OpenAPI description. openapi.test.ts checks real responses against them.

import { z } from "zod";
import { QUORUM_FAULTS } from "../../api/status-api.ts";

type Name = "Error" | "Node" | "V2Node" | "V2Event" | "TxnResult" | "TxnError" | "Member";

/** The schemas that operations share, by name. */
export type Schemas = Readonly<Record<Name, z.ZodType>>;

/** The responses of an operation. */
export interface Responses {
  /** A JSON schema, the media type and description of a stream, or null for no body. */
  readonly [status: number]: z.ZodType | readonly [type: string, about: string] | null;
  /** The body of any other status. Default: `Error`. */
  readonly default?: z.ZodType;
}

/** Creates the schemas. This is a function, so that they cost nothing at startup. */
export function namedSchemas(): Schemas {
  const index = z.int().nonnegative();
  const text = z.string().optional();
  const v2Fields = {
    key: text,
    value: text,
    dir: z.boolean().optional(),
    expiration: z.iso.datetime().optional(),
    ttl: z.int().optional().describe("The remaining seconds, rounded up."),
    modifiedIndex: index.optional(),
    createdIndex: index.optional(),
  };
  const keyBase64 = text.describe("Replaces key if that is not valid UTF-8.");
  const valueBase64 = text.describe("Replaces value if that is not valid UTF-8.");
  const Node = z.object({
    ...v2Fields,
    keyBase64,
    valueBase64,
    lease: text,
    modifiedIndex: index,
    createdIndex: index,
  });
  const V2Node: z.ZodType = z.object({ ...v2Fields, nodes: z.array(z.lazy(() => V2Node)).optional() });
  const reads = z.array(Node.nullable()).describe("One element per read; null if the key does not exist.");
  const error = { errorCode: z.int(), message: z.string(), cause: text, index };
  return {
    Error: z.object(error),
    Node,
    V2Node,
    V2Event: z.object({ action: z.string(), node: V2Node.optional(), prevNode: V2Node.optional() }),
    TxnResult: z.object({
      index,
      writes: z.array(z.object({ key: text, keyBase64, modifiedIndex: index.optional() })),
      reads,
    }),
    TxnError: z.object({
      ...error,
      failed: z.object({ check: index.optional(), write: index.optional() }).optional(),
      reads: reads.optional(),
    }),
    Member: z.object({
      id: z.string(),
      name: z.string(),
      peerURLs: z.array(z.string()),
      clientURLs: z.array(z.string()),
      isLearner: z.boolean(),
      autoPromote: z.boolean().optional(),
      behind: index.nullable().describe("The lag in raft entries, or null if it is unknown."),
      reachable: z.boolean().optional().describe("Whether the responding member can reach its peer URL."),
      quorumFault: z
        .enum(QUORUM_FAULTS)
        .nullish()
        .describe("Why the member cannot acknowledge writes, or null if it can."),
      saved: z
        .object({ term: index, index })
        .nullish()
        .describe("The last raft entry on the member's disk. The member can have applied more."),
      version: z.string().nullish().describe("The version of kvd."),
      featureLevel: z.int().nullish(),
      memory: z
        .object({
          usedBytes: z.number(),
          budgetBytes: z.number(),
          full: z.boolean(),
          limitedBy: z
            .array(z.string())
            .optional()
            .describe("The IDs of the members that set the budget, if others have more memory."),
        })
        .nullish()
        .describe("The memory budget for keys."),
      leaseRatio: z.number().nullish().describe("The used fraction of the limit on leases."),
      quotaRatio: z.number().nullish().describe("The used fraction of the fullest quota."),
      historyStart: z
        .object({ changeLogMs: z.number().nullable(), filesMs: z.number().nullable() })
        .nullish()
        .describe("The Unix time of the oldest state that each source can restore."),
    }),
  };
}
