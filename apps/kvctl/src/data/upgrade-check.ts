// Predicts whether etcd 3.6 would start from a directory. etcd 3.6 rejects v2 data in its startup snapshot
// and v2 requests in the WAL after it, except for member attributes and the cluster version.

import { summarize } from "@kv/server/stored";
import type { Entry } from "@kv/raft";
import type { Store, WalkedNode } from "@kv/store";
import { pluralize } from "../io/pluralize.ts";
import type { MemberData } from "./read-member.ts";

/** The v2 paths that etcd 3.6 accepts: member attributes and the cluster version. */
const ALLOWED_PATH = /^\/0\/(?:members\/[0-9a-f]+\/attributes|version)$/;

/** The sources of v2 requests that operators do not knowingly send. */
const WRITERS: Readonly<Record<string, string>> = {
  QGET: "quorum reads and health probes (GET /health)",
  SYNC: "the leader while any v2 key has a TTL",
};

export interface FoundRequests {
  readonly method: string;
  readonly count: number;
  /** The raft index of the first such request. */
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** Collects v2 usage while a member is read, and then reports what would block etcd 3.6. */
export class UpgradeCheck {
  #keyCount = 0;
  #hasUsers = false;
  readonly #requests = new Map<string, FoundRequests>();

  /** Records the v2 data in the store, which must hold exactly the snapshot's state. */
  noteSnapshot(store: Store): void {
    for (const node of store.walk("/")) {
      if (isUserKey(node)) this.#keyCount++;
      // etcd stores v2 users and roles under /2. Their empty directories are allowed.
      if (!node.isHidden && /^\/2\/[^/]+\/./.test(node.path)) this.#hasUsers = true;
    }
  }

  noteEntry(entry: Entry): void {
    const summary = summarize(entry);
    if (summary.kind !== "request") return;
    const { method, path } = summary.request;
    if (method === "PUT" && ALLOWED_PATH.test(path)) return;
    const { count, firstIndex } = this.#requests.get(method) ?? { count: 0, firstIndex: entry.index };
    this.#requests.set(method, { method, count: count + 1, firstIndex, lastIndex: entry.index });
  }

  /** Returns the reasons why etcd 3.6 would not start, or none if it would. */
  reasons({ base, log, v3, v3Problem }: MemberData): readonly string[] {
    const reasons: string[] = [];
    if (v3 === null) reasons.push(`member/snap/db cannot be used: ${v3Problem ?? "it is missing"}`);
    const corruption = log.error ?? log.oldError;
    if (corruption !== null) reasons.push(`the WAL is corrupt: ${corruption.message}`);
    if (this.#keyCount > 0)
      reasons.push(
        `snapshot ${base?.index} contains ${pluralize(this.#keyCount, "v2 key")}, directories included`,
      );
    if (this.#hasUsers) reasons.push(`snapshot ${base?.index} contains v2 users or roles`);
    if (v3 !== null && base !== null && v3.consistentIndex < base.index) {
      reasons.push(`member/snap/db ends at ${v3.consistentIndex}, before the snapshot ${base.index}`);
    }
    for (const { method, count, firstIndex, lastIndex } of this.#requests.values()) {
      const where = firstIndex === lastIndex ? `at ${firstIndex}` : `between ${firstIndex} and ${lastIndex}`;
      const writer = WRITERS[method];
      const who = writer === undefined ? "" : `, written by ${writer}`;
      reasons.push(`the WAL contains ${pluralize(count, "v2 request")} ${method} ${where}${who}`);
    }
    return reasons;
  }
}

/** Matches all non-hidden nodes under /1, including empty directories. */
function isUserKey({ path, isHidden }: WalkedNode): boolean {
  return !isHidden && path.startsWith("/1/");
}
