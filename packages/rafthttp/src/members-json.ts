// Decodes the JSON of GET /members on a peer URL. IDs are bare 64-bit numbers there, which exceed the
// precision of a JavaScript number, so they are handled as digit strings.

import type { NodeId } from "@kv/raft";
import { nodeIdFromBigInt } from "@kv/raft/internal";
import { TransportError } from "./errors.ts";

/** A member as its peers see it. `name` and `clientUrls` are empty until the member has published them. */
export interface MemberInfo {
  readonly id: NodeId;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
}

/**
 * Decodes the response to GET /members.
 *
 * @throws {TransportError} E_FRAME if it is not a list of members.
 */
export function decodeMembersJson(json: string): readonly MemberInfo[] {
  const list = parseJson(json);
  if (!Array.isArray(list)) throw new TransportError("E_FRAME", "the member list is not a list");
  return list.map(decodeMember);
}

/** Returns each `id` as its source text, because a number would be rounded. */
function parseJson(json: string): unknown {
  try {
    return JSON.parse(json, (key, value: unknown, context?: { readonly source?: string }) =>
      key === "id" ? context?.source : value,
    );
  } catch (cause) {
    throw new TransportError("E_FRAME", "failed to parse the member list", { cause });
  }
}

function decodeMember(member: unknown): MemberInfo {
  if (!isRecord(member)) throw new TransportError("E_FRAME", "a member is not an object");
  const { id, name, peerURLs, clientURLs } = member;
  if (typeof id !== "string") throw new TransportError("E_FRAME", "a member has no id");
  if (!/^\d{1,20}$/.test(id)) throw new TransportError("E_FRAME", "member ID is not an integer");
  return {
    id: readId(id),
    name: typeof name === "string" ? name : "",
    peerUrls: asTexts(peerURLs),
    clientUrls: asTexts(clientURLs),
  };
}

function readId(digits: string): NodeId {
  try {
    return nodeIdFromBigInt(BigInt(digits));
  } catch (cause) {
    throw new TransportError("E_FRAME", `invalid member ID ${digits}`, { cause });
  }
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

function asTexts(value: unknown): readonly string[] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value) || !value.every((item) => typeof item === "string")) {
    throw new TransportError("E_FRAME", "member URLs are not a list of strings");
  }
  return value;
}
