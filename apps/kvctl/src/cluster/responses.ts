// Calls the /kv/ routes for cluster maintenance and validates their responses.

import { ClientError, type Client, type RequestOptions } from "@kv/client";
import * as z from "zod/mini";

const member = z.object({
  id: z.string(),
  name: z.string(),
  peerURLs: z.array(z.string()),
  clientURLs: z.array(z.string()),
  isLearner: z.boolean(),
  autoPromote: z.optional(z.boolean()),
  behind: z.nullable(z.number()),
  quorumFault: z.nullish(z.string()),
  saved: z.nullish(z.object({ term: z.number(), index: z.number() })),
  version: z.nullish(z.string()),
  featureLevel: z.nullish(z.number()),
  leaseRatio: z.nullish(z.number()),
  quotaRatio: z.nullish(z.number()),
  historyStart: z.nullish(z.object({ changeLogMs: z.nullable(z.number()), filesMs: z.nullable(z.number()) })),
  memory: z.nullish(
    z.object({
      usedBytes: z.number(),
      budgetBytes: z.number(),
      full: z.boolean(),
      limitedBy: z.optional(z.array(z.string())),
    }),
  ),
});

/** A member as `/kv/members` describes it. */
export type MemberDetails = z.infer<typeof member>;

/** A member waits up to three election timeouts for its hung and lagging peers before it lists the members. */
const LIST_TIMEOUT_MS = 20_000;

type ListOptions = RequestOptions & { readonly endpoint?: string };

/** Lists the members with their roles, lag and quorum faults. */
export async function listMemberDetails(client: Client, options: ListOptions): Promise<MemberDetails[]> {
  return parse(z.object({ members: z.array(member) }), await getMembers(client, options)).members;
}

/** Returns the store index after an endpoint's latest recovery, 0 if it has had none, or null for an older kvd. */
export async function readRecoveryEpoch(client: Client, options: ListOptions): Promise<number | null> {
  const response = await getMembers(client, options);
  return parse(z.object({ recoveryEpoch: z.optional(z.number()) }), response).recoveryEpoch ?? null;
}

/** The timeout is at least `LIST_TIMEOUT_MS`, so call it only on an endpoint that has just responded. */
function getMembers(client: Client, options: ListOptions): Promise<unknown> {
  const timeoutMs = Math.max(options.timeoutMs ?? 0, LIST_TIMEOUT_MS);
  return client.request("GET", "/kv/members", { ...options, timeoutMs });
}

export async function addLearner(
  client: Client,
  json: { readonly peerURLs: readonly string[]; readonly autoPromote: boolean },
  options: RequestOptions,
): Promise<MemberDetails> {
  return parse(member, await client.request("POST", "/kv/members", { ...options, json }));
}

/** Returns the new leader's ID. Without `id`, the leader chooses. */
export async function requestTransfer(
  client: Client,
  id: string | undefined,
  options: RequestOptions & { readonly endpoint?: string | undefined },
): Promise<string> {
  const response = await client.request("POST", "/kv/leader", { ...options, json: { id } });
  return parse(z.object({ leader: z.string() }), response).leader;
}

const comparison = z.object({
  raftIndex: z.number(),
  equal: z.boolean(),
  members: z.record(z.string(), z.nullable(z.string())),
});

export async function compareStates(
  client: Client,
  options: RequestOptions,
): Promise<z.infer<typeof comparison>> {
  return parse(comparison, await client.request("POST", "/kv/verify", { ...options, idempotent: true }));
}

/** @throws {ClientError} E_BAD_RESPONSE unless the response matches the schema. */
export function parse<T>(schema: z.ZodMiniType<T>, response: unknown): T {
  const result = schema.safeParse(response);
  if (result.success) return result.data;
  throw new ClientError("E_BAD_RESPONSE", "the server's response has an unknown format", {
    cause: result.error,
  });
}
