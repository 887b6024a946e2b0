// Accounts for the large parts of events, and chooses which to drop first.
//
// Payloads are totalled in a tree of accounts that follows their keys. A search descends to the heaviest child at each
// level, so twenty busy keys in one directory give way before a single larger payload in another. The values in the v2
// history count towards these totals although they cannot be dropped, because they displace the other payloads.

import { assert } from "@kv/shared/assert";
import type { StoredValue } from "../binary-value.ts";
import type { StoreEvent } from "../event.ts";
import type { StoreNode } from "../node.ts";
import { LinkedList, type Linked } from "./linked-list.ts";

/**
 * The tree of accounts covers this many components and characters of a key. Keys that differ only later share an
 * account.
 */
const DEPTH_MAX = 8;
const HASHED_UNITS = 512;

/** The children compared per level, besides the last one to have been the heaviest. */
const CANDIDATES_MAX = 16;

/** The estimated memory of an `Account` with its collections. A `Payload` with its map entry takes about as much. */
const ACCOUNT_BYTES = 400;

const SLASH = 0x2f;

/** The values of an event, the directory that it removed, or only the paths in that directory. */
export type Content =
  | { readonly kind: "values"; readonly value: StoredValue | null; readonly prevValue: StoredValue | null }
  | { readonly kind: "directory"; readonly directory: StoreNode }
  | { readonly kind: "paths"; readonly paths: ReadonlySet<string> };

/** The part of an event that can be dropped. */
export interface Payload extends Linked<Payload> {
  /** The `groupThrough` of the event. */
  readonly groupThrough: number;
  /** The memory of the content, plus that of each account on the key's path, as if no other payload shared them. */
  readonly sizeBytes: number;
  /** Null once the payload has been dropped. */
  account: Account | null;
  /** Null while the v2 history holds the values, and once the payload has been dropped. */
  content: Content | null;
  /** The event, while it is in the v2 history. */
  recentEvent: StoreEvent | null;
}

/** The payloads at and below one path. */
class Account implements Linked<Account> {
  readonly parent: Account | null;
  /** The hash of the path, because a substring would retain a whole key. */
  readonly hash: number;
  readonly depth: number;
  children: Map<number, Account> | null = null;
  /** The children whose `heldBytes` is above 0, oldest first. */
  readonly holders: LinkedList<Account> = new LinkedList();
  /** The payloads of this path that have content, in the order in which they got it. */
  readonly droppable: LinkedList<Payload> = new LinkedList();
  /** Invariant: it is the size of the payloads at and below this path. The root leaves it 0. */
  totalBytes = 0;
  /** Invariant: it is the size of the payloads at and below this path that have content. */
  heldBytes = 0;
  /** Invariant: it is the size of the payloads of this path alone. */
  ownBytes = 0;
  heaviest: Account | null = null;
  previous: Account | null = null;
  next: Account | null = null;

  constructor(parent: Account | null, hash: number) {
    this.parent = parent;
    this.hash = hash;
    this.depth = parent === null ? 0 : parent.depth + 1;
  }
}

/** The payloads of one change log. */
export class Payloads {
  readonly #root = new Account(null, 0);

  /** The cost of the payloads that have content. */
  get sizeBytes(): number {
    return this.#root.heldBytes;
  }

  /** Registers a payload of an event in the v2 history. It has no content yet. */
  add(event: StoreEvent, contentBytes: number): Payload {
    const account = this.#accountOf(event.node.key);
    const sizeBytes = contentBytes + account.depth * ACCOUNT_BYTES;
    const payload = {
      groupThrough: event.groupThrough,
      sizeBytes,
      account,
      content: null,
      recentEvent: event,
      previous: null,
      next: null,
    };
    account.ownBytes += payload.sizeBytes;
    for (let at = account; at.parent !== null; at = at.parent) {
      at.totalBytes += payload.sizeBytes;
      if (at.totalBytes > (at.parent.heaviest?.totalBytes ?? 0)) at.parent.heaviest = at;
    }
    return payload;
  }

  /** Gives a payload its content, which makes it droppable. */
  fill(payload: Payload, content: Content): void {
    payload.content = content;
    payload.account?.droppable.push(payload);
    for (let at = payload.account; at !== null; at = at.parent) {
      if (at.heldBytes === 0) at.parent?.holders.push(at);
      at.heldBytes += payload.sizeBytes;
    }
  }

  /** Releases a payload's content and removes it from the totals. Idempotent. */
  drop(payload: Payload): void {
    const { account, sizeBytes } = payload;
    if (account === null) return;
    const heldBytes = payload.content === null ? 0 : sizeBytes;
    if (heldBytes > 0) account.droppable.remove(payload);
    payload.account = payload.content = payload.recentEvent = null;
    account.ownBytes -= sizeBytes;
    this.#root.heldBytes -= heldBytes;
    for (let at = account; at.parent !== null; at = at.parent) {
      at.heldBytes -= heldBytes;
      if (heldBytes > 0 && at.heldBytes === 0) at.parent.holders.remove(at);
      at.totalBytes -= sizeBytes;
      if (at.totalBytes > 0) continue;
      at.parent.children?.delete(at.hash);
      if (at.parent.heaviest === at) at.parent.heaviest = null;
    }
  }

  /** Returns the oldest droppable payload of the heaviest key. There must be one. */
  nextToDrop(): Payload {
    for (let account = this.#root; ;) {
      const child = heaviestChild(account);
      const oldest = account.droppable.first;
      if (oldest !== null && account.ownBytes >= (child?.totalBytes ?? 0)) return oldest;
      assert(child !== null, "a payload has content");
      account = child;
    }
  }

  /** Throws unless the accounts add up to these payloads. */
  checkInvariants(payloads: readonly Payload[]): void {
    const sums = new Map([[this.#root, { totalBytes: 0, heldBytes: 0, ownBytes: 0 }]]);
    for (const { account, content, sizeBytes } of payloads) {
      assert(account !== null, "a payload in use has an account");
      for (let at: Account | null = account; at !== null; at = at.parent) {
        const sum = sums.get(at) ?? { totalBytes: 0, heldBytes: 0, ownBytes: 0 };
        sums.set(at, sum);
        if (at !== this.#root) sum.totalBytes += sizeBytes;
        if (content !== null) sum.heldBytes += sizeBytes;
        if (at === account) sum.ownBytes += sizeBytes;
      }
    }
    for (const [account, { totalBytes, heldBytes, ownBytes }] of sums) {
      assert(account.totalBytes === totalBytes, "an account's totalBytes equals a recount");
      assert(account.heldBytes === heldBytes, "an account's heldBytes equals a recount");
      assert(account.ownBytes === ownBytes, "an account's ownBytes equals a recount");
      for (const child of account.children?.values() ?? [])
        assert(sums.has(child), "an account has a payload");
    }
  }

  #accountOf(key: string): Account {
    let account = this.#root;
    let hash = 0;
    const end = Math.min(key.length, HASHED_UNITS);
    for (let at = 1; at <= end && account.depth < DEPTH_MAX; at++) {
      const code = at === end ? SLASH : key.charCodeAt(at);
      hash = Math.imul(hash ^ code, 0x01000193);
      if (code !== SLASH) continue;
      const parent = account;
      account = parent.children?.get(hash) ?? new Account(parent, hash);
      if (account.totalBytes === 0) (parent.children ??= new Map()).set(hash, account);
    }
    return account;
  }
}

/** Returns a child with droppable payloads. Of equally heavy children, it prefers the oldest. */
function heaviestChild({ holders, heaviest }: Account): Account | null {
  let found = holders.first;
  for (let child = found, count = 0; child !== null && count < CANDIDATES_MAX; child = child.next, count++)
    if (child.totalBytes > (found?.totalBytes ?? 0)) found = child;
  const isHeavier =
    heaviest !== null && heaviest.heldBytes > 0 && heaviest.totalBytes > (found?.totalBytes ?? 0);
  return isHeavier ? heaviest : found;
}
