// The replicated list of members, and the rules for changing it. Every member must decide identically, so
// changing a rule needs a new format version.

import { ConfChangeType, NONE, type ConfChange, type NodeId } from "../types.ts";
import type { MemberRecord, ReplicaMember } from "./interfaces.ts";
import { parseJson, utf8 } from "./json.ts";

/** Encodes the context of the configuration change that adds a member. */
export function memberContext({ id, address }: MemberRecord): Uint8Array {
  return utf8(JSON.stringify({ id, address }));
}

/** The current and removed members. */
export class Membership {
  readonly removed: Set<NodeId>;
  /** Replaced on each change, so that callers can keep it. */
  members: readonly ReplicaMember[];

  constructor(members: readonly ReplicaMember[] = [], removed: readonly NodeId[] = []) {
    this.members = members;
    this.removed = new Set(removed);
  }

  get(nodeId: NodeId): ReplicaMember | undefined {
    return this.members.find((member) => member.nodeId === nodeId);
  }

  named(id: string): ReplicaMember | undefined {
    return this.members.find((member) => member.id === id);
  }

  isLastVoter(nodeId: NodeId): boolean {
    return this.members.every((member) => member.isLearner === (member.nodeId !== nodeId));
  }

  update(nodeId: NodeId, fields: Partial<ReplicaMember>): void {
    this.members = this.members.map((member) =>
      member.nodeId === nodeId ? { ...member, ...fields } : member,
    );
  }

  /** Applies a configuration change. Returns false if it is invalid or a duplicate. */
  apply({ id: changeId, type, nodeId, context }: ConfChange): boolean {
    const member = this.get(nodeId);
    if (type === ConfChangeType.RemoveNode) {
      // Only `forceNewCluster` writes changes without an ID. It adds the survivor next.
      if (member === undefined || (this.isLastVoter(nodeId) && changeId !== NONE)) return false;
      this.members = this.members.filter((other) => other !== member);
      this.removed.add(nodeId);
      return true;
    }
    if (type === ConfChangeType.UpdateNode || this.removed.has(nodeId)) return false;
    const isLearner = type === ConfChangeType.AddLearner;
    if (member !== undefined) {
      if (!isLearner) this.update(nodeId, { isLearner });
      return !isLearner;
    }
    if (context === null || context.length === 0) return false;
    const { id, address } = parseJson<Omit<MemberRecord, "nodeId">>(context);
    if (this.named(id) !== undefined) return false;
    this.members = [...this.members, { id, nodeId, address, isLearner }];
    return true;
  }
}
