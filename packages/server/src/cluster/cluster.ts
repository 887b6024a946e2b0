// The cluster membership and version at the applied index. The store holds them under /0, so that snapshots
// include them. This class caches them and updates both copies together.

import { parseNodeId } from "@kv/raft/codec";
import { compareNodeIds } from "@kv/raft/internal";
import type { NodeId } from "@kv/raft";
import { EtcdError, ErrorCode, Store, type NodeExtern } from "@kv/store";
import { featureLevelOf } from "../config/feature-level.ts";
import { learnerIn, parseAttributes, parseRaftAttributes, raftAttributesJson } from "./member.ts";
import type { LearnerOptions } from "../api/maintenance-api.ts";
import { MemberError, type Member } from "../api/server-api.ts";
import { ClusterDataError } from "../errors/fatal-errors.ts";
import { isLowerRelease, isVersion, NEWER_KVD_REQUIRED, requiresNewerKvd } from "./versions.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";

/** The initial directories of a store: /0 for cluster metadata and /1 for client keys. */
export const NAMESPACES: readonly string[] = ["/0", "/1"];

/** Returns a member's empty store. The default clock is constant, for a store that serves no clients. */
export function newStore(now: () => bigint = () => 0n): Store {
  return new Store({ namespaces: NAMESPACES, now });
}

/** The directory of the current members. */
export const MEMBERS = "/0/members";
/** The directory of the removed members' tombstones. */
export const REMOVED = "/0/removed_members";
const ID = /\/[0-9a-f]{1,16}$/;

/** etcd 2.3.8's pattern for published attributes. It is unanchored, so it also matches client keys. */
const PUBLISHING = /\/0\/members\/[0-9a-f]{1,16}\/attributes/i;
/** etcd 2.3.8 takes the second-to-last path component as the publishing member's ID. */
const PUBLISHER = /\/0*([0-9a-f]{1,16})\/[^/]*$/i;

const UNPUBLISHED: Pick<Member, "name" | "clientUrls"> = { name: "", clientUrls: [] };

/** The key at which a member publishes its name and client URLs. */
export function attributesPath(id: NodeId): string {
  return `${MEMBERS}/${id}/attributes`;
}

/**
 * The key at which the leader records whether a joiner is to be promoted. A conf change can mark only one learner
 * for promotion, which would block all other joiners for as long as that learner is down.
 */
export function autoPromotePath(id: NodeId): string {
  return `${MEMBERS}/${id}/autoPromote`;
}

/** The key at which a member with `auto` records a hash of its cluster token. */
export function tokenProofPath(id: NodeId): string {
  return `${MEMBERS}/${id}/tokenProof`;
}

/** The cluster version of an etcd 3.5 cluster. */
export const ETCD_35 = "3.5.0";

export interface ClusterOptions {
  /** Called for each cluster version that is set. */
  readonly onVersion: (version: string, previous: string | null) => void;
  readonly ownVersion: string;
  /** Treat an etcd version above `ownVersion` as undecided, so that the next leader replaces it. */
  readonly forgetsNewerVersions: boolean;
}

/** The membership of the cluster, as this member has applied it. */
export class Cluster {
  readonly id: NodeId;
  readonly #store: Store;
  readonly #options: ClusterOptions;
  #members = new Map<NodeId, Member>();
  #removed = new Set<NodeId>();
  #version: string | null = null;
  #sorted: readonly Member[] | null = null;

  constructor(id: NodeId, store: Store, options: ClusterOptions) {
    this.id = id;
    this.#store = store;
    this.#options = options;
  }

  /** `2.3.0`, `100.3.0` at feature level 3, or null while undecided. */
  get version(): string | null {
    return this.#version;
  }

  /** The feature level at the applied index. It never decreases. */
  get featureLevel(): number {
    return this.#store.featureLevel;
  }

  /** Sorted by numeric ID. */
  members(): readonly Member[] {
    this.#sorted ??= [...this.#members.values()].toSorted((a, b) => compareNodeIds(a.id, b.id));
    return this.#sorted;
  }

  member(id: NodeId): Member | null {
    return this.#members.get(id) ?? null;
  }

  /** Returns a member's stored learner settings, or null if it has none. */
  learner(id: NodeId): LearnerOptions | null {
    return learnerIn(this.#store.peekNode(`${MEMBERS}/${id}/raftAttributes`)?.value ?? "");
  }

  /** Whether a member is a learner that the leader promotes once it has caught up. */
  awaitsPromotion(id: NodeId): boolean {
    const learner = this.learner(id);
    return learner !== null && (learner.autoPromote || this.#store.peek(autoPromotePath(id)) === "true");
  }

  isRemoved(id: NodeId): boolean {
    return this.#removed.has(id);
  }

  /** Adds members that a joining or bootstrapping member knows before it has applied any entry. */
  learn(members: readonly Member[]): void {
    for (const member of members) this.#put(member);
  }

  /** Reloads the cache after a snapshot has replaced the store's contents. */
  recover(): void {
    this.#members = new Map();
    this.#removed = new Set();
    this.#sorted = null;
    for (const member of storedMembers(this.#store)) this.#members.set(member.id, member);
    for (const node of childrenWithIds(this.#store, REMOVED)) this.#removed.add(idOf(node));
    const version = this.#valueOf(VERSION_PATH);
    this.#version = version === null ? null : this.#acceptVersion(version);
    this.#store.featureLevel = featureLevelOf(this.#version);
  }

  /** Validates an addition. @throws {MemberError} */
  checkAdd(member: Member, learner: LearnerOptions | null = null): void {
    this.#checkNotRemoved(member.id);
    if (this.#isStored(member.id)) throw new MemberError("E_ID_EXISTS", "etcdserver: ID exists");
    this.#checkUrlsFree(member);
    // etcd allows one learner. At level 3, the limit applies only to those that await promotion.
    const isLimited = (one: LearnerOptions | null): boolean =>
      one !== null && (this.featureLevel === 0 || one.autoPromote);
    if (isLimited(learner) && storedMembers(this.#store).some(({ id }) => isLimited(this.learner(id))))
      throw new MemberError("E_BAD_CONTEXT", "etcdserver: too many learner members in cluster");
  }

  /**
   * Validates a learner's promotion. A forced start skips the learner check and relies on raft's
   * configuration, because at level 0 a peer URL update clears the stored learner flag, as in etcd.
   *
   * @throws {MemberError}
   */
  checkPromote(id: NodeId, isForced: boolean = false): void {
    this.checkExists(id);
    if (!isForced && this.learner(id) === null)
      throw new MemberError("E_BAD_CONTEXT", "etcdserver: can only promote a learner member");
  }

  /** Checks that `id` is a current member. @throws {MemberError} */
  checkExists(id: NodeId): void {
    this.#checkNotRemoved(id);
    if (!this.#isStored(id)) throw new MemberError("E_ID_NOT_FOUND", "etcdserver: ID not found");
  }

  /** Validates a peer URL update. @throws {MemberError} */
  checkUpdate(member: Member): void {
    this.checkExists(member.id);
    this.#checkUrlsFree(member);
  }

  /** Uses one store index. */
  add(member: Member, learner: LearnerOptions | null = null): void {
    this.#store.create(`${MEMBERS}/${member.id}/raftAttributes`, {
      dir: false,
      value: raftAttributesJson(member.peerUrls, learner),
      unique: false,
      expiration: null,
    });
    // Keep the published attributes if the log is replayed over a list from `learn`.
    const known = this.#members.get(member.id);
    const named = member.name === "" && known !== undefined;
    this.#put(named ? { ...member, name: known.name, clientUrls: known.clientUrls } : member);
  }

  /** Deletes the member and writes its tombstone. Uses two store indexes. */
  remove(id: NodeId): void {
    this.#store.delete(`${MEMBERS}/${id}`, { dir: true, recursive: true });
    this.#store.create(`${REMOVED}/${id}`, { dir: false, value: "", unique: false, expiration: null });
    this.#members.delete(id);
    this.#removed.add(id);
    this.#sorted = null;
  }

  /** Clears the learner flag. Uses one store index. */
  promote(id: NodeId): void {
    const member = storedMembers(this.#store).find((one) => one.id === id);
    this.#writeRaftAttributes(id, member?.peerUrls ?? [], null);
  }

  /** Uses one store index. At level 0 it clears the learner flag, as etcd 3.4 does. */
  updatePeerUrls(id: NodeId, peerUrls: readonly string[]): void {
    this.#writeRaftAttributes(id, peerUrls, this.featureLevel === 0 ? null : this.learner(id));
  }

  #writeRaftAttributes(id: NodeId, peerUrls: readonly string[], learner: LearnerOptions | null): void {
    this.#store.update(`${MEMBERS}/${id}/raftAttributes`, {
      value: raftAttributesJson(peerUrls, learner),
      expiration: null,
      refresh: false,
    });
    const known = this.#members.get(id);
    if (known !== undefined) this.#put({ ...known, peerUrls });
  }

  /**
   * Updates the cache for an unconditional PUT, before the store applies it.
   *
   * @returns false if the PUT must be dropped, as etcd 2.3.8 drops any that looks like a removed member's
   * attributes. A version that would not raise a feature level above 0 is dropped too.
   * @throws {ClusterDataError} if it sets an unsupported cluster version.
   */
  beforePut(path: string, value: string): boolean {
    if (path === VERSION_PATH) {
      const previous = this.#version;
      // A leader may propose etcd's version, or the same level, while another member raises the level.
      if (this.featureLevel > 0 && featureLevelOf(value) <= this.featureLevel && !requiresNewerKvd(value))
        return false;
      this.#version = this.#acceptVersion(value);
      this.#store.featureLevel = featureLevelOf(this.#version);
      if (this.#version !== null) this.#options.onVersion(value, previous);
      return true;
    }
    if (!PUBLISHING.test(path)) return true;
    const id = PUBLISHER.exec(path)?.[1];
    if (id === undefined) return true;
    const nodeId = parseNodeId(id);
    if (this.#removed.has(nodeId)) return false;
    const known = this.#members.get(nodeId);
    // Any other matching path is a client's key and must not change a member.
    if (known !== undefined && path === attributesPath(nodeId))
      this.#put({ ...known, ...(parseAttributes(value) ?? UNPUBLISHED) });
    return true;
  }

  /**
   * Returns the effective cluster version, or throws if this member lacks the features of `version`. A
   * malformed version counts as undecided, now and after a restart, so that the leader replaces it.
   */
  #acceptVersion(version: string): string | null {
    if (!isVersion(version)) return null;
    if (requiresNewerKvd(version)) {
      const { message, code } = NEWER_KVD_REQUIRED;
      throw new ClusterDataError(message, { code, clusterVersion: version });
    }
    const { ownVersion, forgetsNewerVersions } = this.#options;
    if (featureLevelOf(version) > 0 || !isLowerRelease(ownVersion, version)) return version;
    if (forgetsNewerVersions) return null;
    const hint =
      "use --etcd3-peers alongside etcd 3 members, or --take-over-v3-data if all members are kvd; for v3 keys, see --replace-etcd3";
    throw new ClusterDataError(
      `cluster cannot be downgraded (current version: ${ownVersion} is lower than determined cluster version: ${version})`,
      { code: "cluster-downgrade", hint },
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
    for (const other of storedMembers(this.#store)) {
      if (other.id === member.id) continue;
      if (other.peerUrls.some((url) => member.peerUrls.includes(url))) {
        throw new MemberError("E_PEER_URL_EXISTS", "etcdserver: peerURL exists");
      }
    }
  }

  #isStored(id: NodeId): boolean {
    return storedMembers(this.#store).some((member) => member.id === id);
  }

  #valueOf(path: string): string | null {
    return nodeAt(this.#store, path)?.value ?? null;
  }
}

/** Reads the members from a store. */
export function storedMembers(store: Store): readonly Member[] {
  return childrenWithIds(store, MEMBERS).flatMap((node) => memberOf(node) ?? []);
}

function childrenWithIds(store: Store, path: string): readonly NodeExtern[] {
  return nodeAt(store, path)?.nodes?.filter(({ key }) => ID.test(key)) ?? [];
}

function nodeAt(store: Store, path: string): NodeExtern | null {
  try {
    return store.get(path, { recursive: true, sorted: true }).node;
  } catch (error) {
    if (error instanceof EtcdError && error.errorCode === ErrorCode.KeyNotFound) return null;
    throw error;
  }
}

function idOf(node: NodeExtern): NodeId {
  return parseNodeId(node.key.slice(node.key.lastIndexOf("/") + 1));
}

/**
 * Parses a stored member; null if it has no raftAttributes. Malformed values count as absent, so that all
 * members read them identically and none crashes.
 */
function memberOf(node: NodeExtern): Member | null {
  const valueOf = (name: string): string | null =>
    node.nodes?.find(({ key }) => key.endsWith(`/${name}`))?.value ?? null;
  const addresses = valueOf("raftAttributes");
  if (addresses === null) return null;
  const published = parseAttributes(valueOf("attributes") ?? "") ?? UNPUBLISHED;
  return { id: idOf(node), peerUrls: parseRaftAttributes(addresses) ?? [], ...published };
}
