// A role's permissions as the v3 API presents them: its ranges, and the ranges that its patterns permit.

import { compareText } from "@kv/shared/byte-strings";
import { boundsOf, includes, type KeyRange } from "@kv/store/internal";
import type { RangeAccess } from "./identity.ts";
import { rangesOfPattern } from "./key-ranges.ts";
import { RangeSet } from "../accounts/range-set.ts";
import type { RangePermission, Role } from "../accounts/role.ts";

const KINDS = ["read", "write"] as const;

/** Reports whether a range can be granted, which requires that it can hold a key. */
export function isGrantable(range: KeyRange): boolean {
  return range.key !== "" && includes(boundsOf(range), range.key);
}

export function isSameRange(a: KeyRange, b: KeyRange): boolean {
  return a.key === b.key && a.rangeEnd === b.rangeEnd;
}

/** Lists exactly what a role permits in the v3 API. */
export function permittedRanges({ ranges = [], permissions }: Role): RangePermission[] {
  return normalized([...ranges, ...KINDS.flatMap((kind) => asRanges(permissions[kind] ?? [], kind))]);
}

/** Combines the types of equal ranges. As in etcd, the result is sorted by key, and then in the order of the grants. */
export function normalized(ranges: readonly RangePermission[]): RangePermission[] {
  const byRange = new Map<string, RangePermission>();
  for (const range of ranges) {
    const id = `${range.key.length} ${range.key}${range.rangeEnd}`;
    const { type } = byRange.get(id) ?? range;
    byRange.set(id, type === range.type ? range : { ...range, type: "readwrite" });
  }
  return [...byRange.values()].toSorted((a, b) => compareText(a.key, b.key));
}

/**
 * Sets the type of a range, or revokes the range for null. A pattern that would still permit more is removed, and its other
 * ranges become the role's own.
 */
export function withRange(role: Role, range: KeyRange, type: RangePermission["type"] | null): Role {
  const isTarget = (other: KeyRange): boolean => isSameRange(other, range);
  const granted = type === null ? [] : [{ type, key: range.key, rangeEnd: range.rangeEnd }];
  const permissions = { ...role.permissions };
  const converted = KINDS.flatMap((kind) => {
    if (type === kind || type === "readwrite") return [];
    const removed = permissions[kind]?.filter((pattern) => rangesOfPattern(pattern).some(isTarget)) ?? [];
    permissions[kind] &&= permissions[kind].filter((pattern) => !removed.includes(pattern));
    return asRanges(removed, kind);
  });
  const all = [...(role.ranges ?? []), ...converted, ...granted];
  return { ...role, permissions, ranges: normalized(all.flatMap((old) => (isTarget(old) ? granted : old))) };
}

/** Returns what a user with these roles may do in the v3 API, or undefined if their patterns alone decide that. */
export function rangeAccessOf(roles: readonly (Role | null)[]): RangeAccess | undefined {
  const own = roles.flatMap((role) => role?.ranges ?? []);
  if (own.length === 0) return undefined;
  const all = roles.flatMap((role) => (role === null ? [] : permittedRanges(role)));
  return {
    read: new RangeSet(all.filter(({ type }) => type !== "write")),
    write: new RangeSet(all.filter(({ type }) => type !== "read")),
    writeByRange: new RangeSet(own.filter(({ type }) => type !== "read")),
  };
}

function asRanges(patterns: readonly string[], type: "read" | "write"): RangePermission[] {
  return patterns.flatMap(rangesOfPattern).map(({ key, rangeEnd }) => ({ type, key, rangeEnd }));
}
