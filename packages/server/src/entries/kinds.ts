// The table of entry kinds. Proposing, the memory budget, the WAL's format guard and offline tools all read it.
// A request type that is added to `Proposal` does not compile until it has a result, a row and an apply case.

import { RaftError } from "@kv/raft";
import { SESSIONS_LEVEL } from "@kv/store/internal";
import type { Applied, EntryKind, Proposal } from "./entry-kind.ts";
import { decodeOnceTag, encodeOnce, isOnceEntry, wrappedEntryOf } from "./once/once-codec.ts";
import { TXN_KIND } from "./txn/txn-kind.ts";
import type { Request, RequestMethod } from "./v2/request.ts";
import { V2_KIND } from "./v2/v2-kind.ts";
import { V3_KIND } from "./v3/v3-kind.ts";

export type { Applied, Proposal };

type ProposalWith<M> = M extends RequestMethod ? Request : Extract<Proposal, { method: M }>;

const KINDS: { readonly [M in Proposal["method"]]: EntryKind<ProposalWith<M>> } = {
  GET: V2_KIND,
  QGET: V2_KIND,
  HEAD: V2_KIND,
  PUT: V2_KIND,
  POST: V2_KIND,
  DELETE: V2_KIND,
  SYNC: V2_KIND,
  TXN: TXN_KIND,
  V3: V3_KIND,
};

const NEWEST_FIRST = [...new Set(Object.values(KINDS))].toSorted((a, b) => b.level - a.level);

type StoredKind = Pick<EntryKind<Proposal>, "level" | "decode" | "mayApplyAhead">;

/** Wraps an entry of any other kind. It decodes to that entry's request, with the tag in `once`. */
const ONCE_KIND: StoredKind = {
  level: SESSIONS_LEVEL,
  decode(data) {
    const entry = wrappedEntryOf(data);
    const request = plainKindOf(entry).decode(entry);
    if (request !== null) request.once = decodeOnceTag(data);
    return request;
  },
  mayApplyAhead(data) {
    const entry = wrappedEntryOf(data);
    return plainKindOf(entry).mayApplyAhead(entry);
  },
};

/** Encodes a request, together with its tag if it has one. */
export function encodeEntry(request: Proposal): Uint8Array {
  const entry = kindOf(request).encode(request);
  return request.once === undefined ? entry : encodeOnce(request, request.once, entry);
}

/** Returns the kind of a request. Pass only that request to the kind's methods. */
export function kindOf(request: Proposal): EntryKind<Proposal> {
  return KINDS[request.method];
}

/** Whether a request is one of etcd's. */
export function isV2Request(request: Proposal): request is Request {
  return kindOf(request) === V2_KIND;
}

/** Returns the kind of a normal entry, without decoding it. */
export function kindOfEntry(data: Uint8Array): StoredKind {
  return isOnceEntry(data) ? ONCE_KIND : plainKindOf(data);
}

function plainKindOf(data: Uint8Array): StoredKind {
  for (const kind of NEWEST_FIRST) if (kind.matches(data)) return kind;
  return V2_KIND;
}

/** Decodes a normal entry. Returns null if it is malformed or of an unknown kind, such as one of etcd 3. */
export function decodeEntry(data: Uint8Array): Proposal | null {
  try {
    return kindOfEntry(data).decode(data);
  } catch (error) {
    if (error instanceof RaftError && error.code === "E_CODEC") return null;
    throw error;
  }
}
