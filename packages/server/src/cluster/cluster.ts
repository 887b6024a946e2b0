// Who belongs to the cluster, as of the applied index. The truth is in the store under /0, because
// it must be in snapshots; this keeps the same in memory and changes both together.

import { compareNodeIds, parseNodeId } from "@kv/raft/codec";
import type { NodeId } from "@kv/raft";
import { EtcdError, ErrorCode, type NodeExtern, type Store } from "@kv/store";
import { isLearnerIn, parseAttributes, parseRaftAttributes, raftAttributesJson } from "./member.ts";
import { MemberError, type Member } from "../server-api.ts";
import { ClusterDataError } from "../errors.ts";
import { isLowerRelease, isVersion } from "./versions.ts";

/** What a store has from the start: the cluster's own keys, and those of clients. */
export const NAMESPACES: readonly string[] = ["/0", "/1"];

const MEMBERS = "/0/members";
const REMOVED = "/0/removed_members";
const VERSION = "/0/version";
const ID = /\/[0-9a-f]{1,16}$/;

/** How 2.3.8 recognises what a member publishes: wherever it stands in a path, also in that of a client's key. */
const PUBLISHING = /\/0\/members\/[0-9a-f]{1,16}\/attributes/i;
/** Whom it takes for the one who publishes: the last component but one. */
const PUBLISHER = /\/0*([0-9a-f]{1,16})\/[^/]*$/i;

const UNPUBLISHED: Pick<Member, "name" | "clientUrls"> = { name: "", clientUrls: [] };

/** Where a member publishes its name and client URLs. */
export function attributesPath(id: NodeId): string {
  return `${MEMBERS}/${id}/attributes`;
}

/** Where the leader writes the cluster's version. */
export const VERSION_PATH: string = VERSION;

/** The cluster version while all members are of that release. */
export const ETCD_35 = "3.5.0";

/** The membership of one cluster as one member has applied it. */
export class Cluster {
  readonly id: NodeId;
  readonly #store: Store;
  readonly #onVersion: (version: string, previous: string | null) => void;
  #members = new Map<NodeId, Member>();
  #removed = new Set<NodeId>();
  #version: string | null = null;
  #sorted: readonly Member[] | null = null;

  readonly #ownVersion: string;
  readonly #forgetsNewerVersions: boolean;

  /**
   * `onVersion` hears of each cluster version that is set, and of the one before. With `forgetsNewerVersions`
   * one that is above `ownVersion` counts as undecided, so that the next leader sets another.
   */
  constructor(
    id: NodeId,
    store: Store,
    options: {
      readonly onVersion: (version: string, previous: string | null) => void;
      readonly ownVersion: string;
      readonly forgetsNewerVersions: boolean;
    },
  ) {
    this.id = id;
    this.#store = store;
    this.#onVersion = options.onVersion;
    this.#ownVersion = options.ownVersion;
    this.#forgetsNewerVersions = options.forgetsNewerVersions;
  }

  /** `2.3.0`, or null while undecided. */
  get version(): string | null {
    return this.#version;
  }

  /** Ascending by numeric id. */
  members(): readonly Member[] {
    this.#sorted ??= [...this.#members.values()].toSorted((a, b) => compareNodeIds(a.id, b.id));
    return this.#sorted;
  }

  member(id: NodeId): Member | null {
    return this.#members.get(id) ?? null;
  }

  isRemoved(id: NodeId): boolean {
    return this.#removed.has(id);
  }

  /** Members that are known before any entry has been applied: those a joining or a new member was told of. */
  learn(members: readonly Member[]): void {
    for (const member of members) this.#put(member);
  }

  /** Reads everything anew from the store, after it was replaced. */
  recover(): void {
    this.#members = new Map();
    this.#removed = new Set();
    this.#sorted = null;
    for (const member of this.#storedMembers()) this.#members.set(member.id, member);
    for (const node of this.#children(REMOVED)) this.#removed.add(idOf(node));
    const version = this.#valueOf(VERSION);
    this.#version = version === null ? null : this.#acceptVersion(version);
  }

  /** Whether an addition may be applied. @throws {MemberError} */
  checkAdd(member: Member, isLearner: boolean = false): void {
    this.#checkNotRemoved(member.id);
    if (this.#stored(member.id)) throw new MemberError("E_ID_EXISTS", "etcdserver: ID exists");
    this.#checkUrlsFree(member);
    if (isLearner && this.#storedMembers().some(({ id }) => this.#isLearner(id)))
      throw new MemberError("E_BAD_CONTEXT", "etcdserver: too many learner members in cluster");
  }

  /**
   * Whether a member may get a vote that it has not had. A forced start goes by raft: new peer URLs take the note away that
   * one is a learner, as in etcd.
   *
   * @throws {MemberError}
   */
  checkPromote(id: NodeId, isForced: boolean = false): void {
    this.#checkNotRemoved(id);
    if (!this.#stored(id)) throw new MemberError("E_ID_NOT_FOUND", "etcdserver: ID not found");
    if (!isForced && !this.#isLearner(id))
      throw new MemberError("E_BAD_CONTEXT", "etcdserver: can only promote a learner member");
  }

  /** Whether a removal may be applied. @throws {MemberError} */
  checkRemove(id: NodeId): void {
    this.#checkNotRemoved(id);
    if (!this.#stored(id)) throw new MemberError("E_ID_NOT_FOUND", "etcdserver: ID not found");
  }

  /** Whether new peer URLs may be applied. @throws {MemberError} */
  checkUpdate(member: Member): void {
    this.#checkNotRemoved(member.id);
    if (!this.#stored(member.id)) throw new MemberError("E_ID_NOT_FOUND", "etcdserver: ID not found");
    this.#checkUrlsFree(member);
  }

  /** One store index. */
  add(member: Member, isLearner: boolean = false): void {
    this.#store.create(`${MEMBERS}/${member.id}/raftAttributes`, {
      dir: false,
      value: raftAttributesJson(member.peerUrls, isLearner),
      unique: false,
      expiration: null,
    });
    // What a member published survives in memory when the log is replayed over a learned list.
    const known = this.#members.get(member.id);
    const named = member.name === "" && known !== undefined;
    this.#put(named ? { ...member, name: known.name, clientUrls: known.clientUrls } : member);
  }

  /** Two store indexes: the member goes, the memory of its removal comes. */
  remove(id: NodeId): void {
    this.#store.delete(`${MEMBERS}/${id}`, { dir: true, recursive: true });
    this.#store.create(`${REMOVED}/${id}`, { dir: false, value: "", unique: false, expiration: null });
    this.#members.delete(id);
    this.#removed.add(id);
    this.#sorted = null;
  }

  /** One store index: the note that it was a learner goes. */
  promote(id: NodeId): void {
    const member = this.#storedMembers().find((one) => one.id === id);
    this.updatePeerUrls(id, member?.peerUrls ?? []);
  }

  /** One store index. */
  updatePeerUrls(id: NodeId, peerUrls: readonly string[]): void {
    this.#store.update(`${MEMBERS}/${id}/raftAttributes`, {
      value: raftAttributesJson(peerUrls),
      expiration: null,
      refresh: false,
    });
    const known = this.#members.get(id);
    if (known !== undefined) this.#put({ ...known, peerUrls });
  }

  /**
   * Notices a plain PUT before it reaches the store.
   *
   * @returns false when nothing may be stored: 2.3.8 drops what a removed member publishes, and what looks like it.
   * @throws {ClusterDataError} when the cluster's version is above ours.
   */
  beforePut(path: string, value: string): boolean {
    if (path === VERSION) {
      const previous = this.#version;
      this.#version = this.#acceptVersion(value);
      if (this.#version !== null) this.#onVersion(value, previous);
      return true;
    }
    if (!PUBLISHING.test(path)) return true;
    const id = PUBLISHER.exec(path)?.[1];
    if (id === undefined) return true;
    const nodeId = parseNodeId(id);
    if (this.#removed.has(nodeId)) return false;
    const known = this.#members.get(nodeId);
    // Elsewhere it is a client's key, which must not change who is who.
    if (known !== undefined && path === attributesPath(nodeId))
      this.#put({ ...known, ...(parseAttributes(value) ?? UNPUBLISHED) });
    return true;
  }

  /**
   * What holds after `version` was set: a member must not serve a cluster whose features it does not have. What is no
   * version counts as undecided, here and after a restart, and the leader sets another.
   */
  #acceptVersion(version: string): string | null {
    if (!isVersion(version)) return null;
    if (!isLowerRelease(this.#ownVersion, version)) return version;
    if (this.#forgetsNewerVersions) return null;
    throw new ClusterDataError(
      `cluster cannot be downgraded (current version: ${this.#ownVersion} is lower than determined cluster version: ${version}): ` +
        "start with --etcd3-peers beside members of etcd 3, and with --take-over-v3-data when all members are kvd",
    );
  }

  #put(member: Member): void {
    this.#members.set(member.id, member);
    this.#sorted = null;
  }

  #checkNotRemoved(id: NodeId): void {
    if (this.#valueOf(`${REMOVED}/${id}`) !== null) {
      throw new MemberError("E_ID_REMOVED", "etcdserver: ID removed");
    }
  }

  #checkUrlsFree(member: Member): void {
    for (const other of this.#storedMembers()) {
      if (other.id === member.id) continue;
      if (other.peerUrls.some((url) => member.peerUrls.includes(url))) {
        throw new MemberError("E_PEER_URL_EXISTS", "etcdserver: peerURL exists");
      }
    }
  }

  #stored(id: NodeId): boolean {
    return this.#storedMembers().some((member) => member.id === id);
  }

  #isLearner(id: NodeId): boolean {
    return isLearnerIn(this.#valueOf(`${MEMBERS}/${id}/raftAttributes`) ?? "");
  }

  #storedMembers(): readonly Member[] {
    return this.#children(MEMBERS)
      .map(memberOf)
      .filter((member) => member !== null);
  }

  /** The nodes that are called as members are. */
  #children(path: string): readonly NodeExtern[] {
    return this.#get(path)?.nodes?.filter(({ key }) => ID.test(key)) ?? [];
  }

  #valueOf(path: string): string | null {
    return this.#get(path)?.value ?? null;
  }

  #get(path: string): NodeExtern | null {
    try {
      return this.#store.get(path, { recursive: true, sorted: true }).node;
    } catch (error) {
      if (error instanceof EtcdError && error.errorCode === ErrorCode.KeyNotFound) return null;
      throw error;
    }
  }
}

function idOf(node: NodeExtern): NodeId {
  return parseNodeId(node.key.slice(node.key.lastIndexOf("/") + 1));
}

/**
 * The member that a node describes; null when it has no addresses at all. What cannot be read counts as not said: every
 * member reads it alike, and none may fail of it.
 */
function memberOf(node: NodeExtern): Member | null {
  const valueOf = (name: string): string | null =>
    node.nodes?.find(({ key }) => key.endsWith(`/${name}`))?.value ?? null;
  const addresses = valueOf("raftAttributes");
  if (addresses === null) return null;
  const published = parseAttributes(valueOf("attributes") ?? "") ?? UNPUBLISHED;
  return { id: idOf(node), peerUrls: parseRaftAttributes(addresses) ?? [], ...published };
}
