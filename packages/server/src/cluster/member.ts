// Member and cluster IDs, and the three JSON encodings in which the cluster stores a member.

import { createHash } from "node:crypto";
import { compareNodeIds, nodeIdFromBigInt, nodeIdToBigInt } from "@kv/raft/internal";
import type { NodeId } from "@kv/raft";
import { quoteJson } from "@kv/store/internal";
import type { Member } from "../api/server-api.ts";
import { compareBytewise } from "./urls.ts";
import type { LearnerOptions } from "../api/maintenance-api.ts";

/** Hashes the peer URLs and the cluster token. A member added later uses an empty token and the Unix time. */
export function memberId(peerUrls: readonly string[], token: string, unixSeconds: number | null): NodeId {
  const hash = createHash("sha1");
  for (const url of peerUrls.toSorted(compareBytewise)) hash.update(url);
  hash.update(token);
  if (unixSeconds !== null) hash.update(String(unixSeconds));
  return nodeIdFromBigInt(hash.digest().readBigUInt64BE(0));
}

/** Hashes the IDs of the initial members. A cluster's ID never changes. */
export function clusterId(members: readonly NodeId[]): NodeId {
  const hash = createHash("sha1");
  const bytes = Buffer.alloc(8);
  for (const id of members.toSorted(compareNodeIds)) {
    bytes.writeBigUInt64BE(nodeIdToBigInt(id));
    hash.update(bytes);
  }
  return nodeIdFromBigInt(hash.digest().readBigUInt64BE(0));
}

/** A member that has not published its client URLs yet. */
export function newMember(id: NodeId, peerUrls: readonly string[], name = ""): Member {
  return { id, name, peerUrls: peerUrls.toSorted(compareBytewise), clientUrls: [] };
}

/** Encodes the context of a conf change. The ID is a bare 64-bit number, as in etcd. */
export function encodeMemberContext(member: Member, learner: LearnerOptions | null = null): Uint8Array {
  const name = member.name === "" ? "" : `,"name":${quoteJson(member.name)}`;
  const clients = member.clientUrls.length === 0 ? "" : `,"clientURLs":${listJson(member.clientUrls)}`;
  return Buffer.from(
    `{"id":${nodeIdToBigInt(member.id)},"peerURLs":${listJson(member.peerUrls)}${learnerJson(learner)}${name}${clients}}`,
  );
}

/** Encodes the context with which etcd 3.4 promotes a learner. */
export function encodePromotionContext(id: NodeId): Uint8Array {
  return Buffer.from(`{"id":${nodeIdToBigInt(id)},"peerURLs":null,"isPromote":true}`);
}

/** Decodes the context of a conf change; null if it is not in etcd's format. */
export function decodeMemberContext(context: Uint8Array): Member | null {
  const text = Buffer.from(context).toString("utf8");
  const id = /"id"\s*:\s*(\d{1,20})/.exec(text)?.[1];
  const fields = parseJsonObject(text);
  if (id === undefined || fields === null) return null;
  return {
    id: nodeIdFromBigInt(BigInt.asUintN(64, BigInt(id))),
    name: typeof fields["name"] === "string" ? fields["name"] : "",
    peerUrls: strings(fields["peerURLs"]),
    clientUrls: strings(fields["clientURLs"]),
  };
}

/** Whether a context promotes a learner, in etcd 3.4's format. */
export function isPromotion(context: string): boolean {
  return parseJsonObject(context)?.["isPromote"] === true;
}

/** The value of `/0/members/<id>/raftAttributes`. */
export function raftAttributesJson(
  peerUrls: readonly string[],
  learner: LearnerOptions | null = null,
): string {
  return `{"peerURLs":${peerUrls.length === 0 ? "null" : listJson(peerUrls)}${learnerJson(learner)}}`;
}

/** kv's additions to a member's attributes. etcd ignores them. */
export interface AttributeMarks {
  readonly isShortScale?: boolean;
  readonly raisesLevel?: boolean;
}

/** The value of `/0/members/<id>/attributes`; empty fields are left out. */
export function attributesJson(
  name: string,
  clientUrls: readonly string[],
  { isShortScale = false, raisesLevel = false }: AttributeMarks = {},
): string {
  const parts: string[] = [];
  if (name !== "") parts.push(`"name":${quoteJson(name)}`);
  if (clientUrls.length > 0) parts.push(`"clientURLs":${listJson(clientUrls)}`);
  if (isShortScale) parts.push('"shortIndexScale":true'); // see replication/recovery/index-floor.ts
  if (isShortScale && raisesLevel) parts.push('"raisesLevel":true'); // see founders.ts
  return `{${parts.join(",")}}`;
}

/** The peer URLs in a raftAttributes value, or null if it is malformed. */
export function parseRaftAttributes(value: string): readonly string[] | null {
  const fields = parseJsonObject(value);
  return fields === null ? null : strings(fields["peerURLs"]);
}

/** The learner settings in a context or raftAttributes value, or null for a voter. */
export function learnerIn(json: string): LearnerOptions | null {
  const fields = parseJsonObject(json);
  return fields?.["isLearner"] === true ? { autoPromote: fields["autoPromote"] === true } : null;
}

/** The name and client URLs in an attributes value, or null if it is malformed. */
export function parseAttributes(value: string): Pick<Member, "name" | "clientUrls"> | null {
  const fields = parseJsonObject(value);
  if (fields === null) return null;
  return {
    name: typeof fields["name"] === "string" ? fields["name"] : "",
    clientUrls: strings(fields["clientURLs"]),
  };
}

/** Returns null if `text` is not a JSON object. */
export function parseJsonObject(text: string): Record<string, unknown> | null {
  try {
    const parsed: unknown = JSON.parse(text);
    return typeof parsed === "object" && parsed !== null && !Array.isArray(parsed) ? { ...parsed } : null;
  } catch {
    return null;
  }
}

/** Without `autoPromote`, the fields are those of an etcd 3.4 learner. */
function learnerJson(learner: LearnerOptions | null): string {
  return learner === null ? "" : `,"isLearner":true${learner.autoPromote ? ',"autoPromote":true' : ""}`;
}

function strings(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.filter((item): item is string => typeof item === "string") : [];
}

function listJson(items: readonly string[]): string {
  return `[${items.map(quoteJson).join(",")}]`;
}
