// Generates seeded requests. Keys are Latin-1 strings of bytes, and revisions are etcd's.

import { hash } from "node:crypto";
import type { Message } from "./messages.ts";

const COMPONENTS = [
  ..."a a a b b ab a-b a.b a0 a~ . .. ... _ _x ~ ~~ ~. ~.. ~_x value ~value ~value ~~value".split(" "),
  ..."relative ~relative ~relative ~~relative 0 1 %2F ? * \\ \0 a\0 \x01 \x7f \x80 \xff \xff\xff".split(" "),
  // Empty, a space, valid UTF-8 whose order differs in UTF-16, a truncated sequence, a surrogate, an overlong slash.
  ...",,, ,\xc3\xa9,\xef\xbf\xbd,\xf0\x9f\x98\x80,\xc3,\xed\xa0\x80,\xc0\xaf".split(","),
];

const LEASE_IDS = [1n, 2n, 255n, 2n ** 32n, 2n ** 53n + 1n, 2n ** 63n - 1n, -1n, -77n, -(2n ** 63n) + 1n];

/** An offset to a revision that no run reaches. */
export const FAR = 1_000_000;

export class Dice {
  #state: number;

  constructor(seed: string) {
    this.#state = hash("sha256", seed, "buffer").readInt32BE();
  }

  /** Both bounds are inclusive. The generator is a linear congruential one, so only its high bits are used. */
  between(from: number, through: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return from + Math.floor((this.#state / 2 ** 32) * (through - from + 1));
  }

  chance(probability: number): boolean {
    return this.between(0, 999) < 1_000 * probability;
  }

  pick<T>(items: readonly T[]): T {
    return items[this.between(0, items.length - 1)]!;
  }

  maybe<T>(probability: number, value: T): T | undefined {
    return this.chance(probability) ? value : undefined;
  }

  list<T>(from: number, through: number, make: (at: number) => T): T[] {
    return Array.from({ length: this.between(from, through) }, (_, at) => make(at));
  }
}

export function prefix(key: string): Message {
  const stem = key.replace(/\xff+$/, "");
  const end =
    stem === "" ? "\0" : stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
  return { key, range_end: end };
}

export class Requests {
  readonly #dice: Dice;
  readonly #clock: { readonly revision: number };
  /** Keys that were put recently, and the large directories. */
  readonly #known = ["/a"];
  readonly #directories = ["/a/"];

  constructor(dice: Dice, clock: { readonly revision: number }) {
    this.#dice = dice;
    this.#clock = clock;
  }

  /** Returns a new key, a known one, or a neighbour of a known one. */
  key(): string {
    const dice = this.#dice;
    const known = dice.pick(this.#known);
    const roll = dice.between(0, 99);
    if (roll < 45) return known;
    if (roll < 55) return `${known}/${dice.pick(COMPONENTS)}`;
    if (roll < 63) return known.slice(0, known.lastIndexOf("/")) || "/";
    if (roll < 67) return known.slice(0, dice.between(1, known.length));
    if (roll < 72) return known + dice.pick(["\0", "-", ".", "/", "0", "\xff"]);
    if (roll < 79) return dice.pick(this.#directories) + this.#name();
    if (roll < 80) return dice.pick(["/a".repeat(40), "/".repeat(30), `/${"k".repeat(1_000)}`]);
    return dice.pick(["/", "/", ""]) + dice.list(1, 3, () => dice.pick(COMPONENTS)).join("/") || "\0";
  }

  value(): string {
    const dice = this.#dice;
    if (dice.chance(0.005)) return "\xfe\xc3\xa9".repeat(4_000);
    return dice.chance(0.7)
      ? dice.pick(COMPONENTS)
      : String.fromCharCode(...dice.list(1, 20, () => dice.between(0, 255)));
  }

  lease(): bigint {
    return this.#dice.pick(LEASE_IDS);
  }

  /** Returns a revision from `oldest` on, usually a recent one. */
  past(oldest = 1): number {
    const { revision } = this.#clock;
    const span = this.#dice.pick([3, 30, 300, FAR]);
    return this.#dice.between(Math.min(revision, Math.max(oldest, revision - span)), revision);
  }

  /** `wide` is the probability of arbitrary bounds, which may cover most keys or be in the wrong order. */
  span(wide: number): Message {
    const dice = this.#dice;
    const key = this.key();
    if (dice.chance(wide)) {
      const directory = dice.pick(this.#directories);
      return dice.pick([
        { key, range_end: this.key() },
        { key, range_end: "\0" },
        { key: dice.pick(["\0", "/"]), range_end: dice.pick(["\0", "0", key]) },
        { key: directory + this.#name(), range_end: directory + this.#name() },
        prefix(directory),
      ]);
    }
    return dice.pick([{ key }, { key }, prefix(key), prefix(`${key}/`), { key, range_end: `${key}/b` }]);
  }

  range(revision?: number): Message {
    const dice = this.#dice;
    const bound = () => dice.maybe(0.06, this.#bound());
    return {
      ...this.span(0.3),
      revision,
      limit: dice.maybe(0.55, dice.pick([-1, 1, 1, 2, 5, 11, 12, 33, 130])),
      sort_order: dice.maybe(0.35, dice.between(0, 2)),
      sort_target: dice.maybe(0.35, dice.between(0, 4)),
      serializable: dice.maybe(0.2, true),
      keys_only: dice.maybe(0.15, true),
      count_only: dice.maybe(0.1, true),
      min_mod_revision: bound(),
      max_mod_revision: bound(),
      min_create_revision: bound(),
      max_create_revision: bound(),
    };
  }

  put(mayIgnore = true): Message {
    const dice = this.#dice;
    const key = this.key();
    if (!this.#known.includes(key))
      this.#known[this.#known.length < 60 ? this.#known.length : dice.between(0, 59)] = key;
    const [keepsValue, keepsLease] = [mayIgnore && dice.chance(0.06), mayIgnore && dice.chance(0.06)];
    return {
      key,
      prev_kv: dice.maybe(0.5, true),
      ...(keepsValue ? { ignore_value: true } : { value: this.value() }),
      ...(keepsLease ? { ignore_lease: true } : { lease: dice.maybe(0.15, this.lease()) }),
    };
  }

  delete(): Message {
    return { ...this.span(0.04), prev_kv: this.#dice.maybe(0.5, true) };
  }

  /** Returns a transaction whose branches consist of `operation`s and nested transactions. */
  txn(operation: () => Message, depth = 0): Message {
    const dice = this.#dice;
    const branch = () =>
      dice.list(0, 4 - depth, () =>
        depth < 3 && dice.chance(0.2) ? { request_txn: this.txn(operation, depth + 1) } : operation(),
      );
    return { compare: dice.list(0, 2, () => this.#compare()), success: branch(), failure: branch() };
  }

  writingTxn(): Message {
    const dice = this.#dice;
    // etcd accepts a put after a delete without an end, and panics if that put needs the deleted key.
    const mayIgnore = dice.chance(0.5);
    return this.txn(() => {
      const roll = dice.between(0, 9);
      if (roll < 5) return { request_put: this.put(mayIgnore) };
      if (roll < 8) return { request_range: this.range(dice.maybe(0.02, this.#clock.revision + FAR)) };
      const request = this.delete();
      return {
        request_delete_range: mayIgnore && request["range_end"] === "\0" ? { key: request["key"] } : request,
      };
    });
  }

  /** Returns transactions that fill a directory beyond the sizes at which the store changes its index. */
  fill(): Message[] {
    const dice = this.#dice;
    const directory = `${this.key()}/`;
    this.#directories[Math.min(this.#directories.length, dice.between(0, 3))] = directory;
    const names = new Set<string>();
    for (const size = dice.pick([40, 150]); names.size < size;) names.add(this.#name());
    const puts = [...names].map((name) => ({
      request_put: { key: directory + name, value: dice.pick(COMPONENTS) },
    }));
    return [{ success: puts.slice(0, 128) }, { success: puts.slice(128) }];
  }

  watch(start?: number): Message {
    const dice = this.#dice;
    return {
      ...this.span(0.4),
      ...dice.maybe(0.02, { key: "" }),
      start_revision: start,
      filters: dice.maybe(0.3, dice.pick([[0], [1], [0, 1], [1, 1], [7]])),
      prev_kv: dice.maybe(0.5, true),
      fragment: dice.maybe(0.2, true),
      progress_notify: dice.maybe(0.1, true),
      watch_id: dice.maybe(0.3, dice.pick([1n, 2n, 5n, 9n, -7n, 2n ** 62n + 1n])),
    };
  }

  #name(): string {
    const dice = this.#dice;
    const name = dice.chance(0.3) ? dice.pick(COMPONENTS) : `n${dice.between(0, 199)}`;
    return name + (dice.maybe(0.15, dice.pick(["/x", "-x", "/", "/_x"])) ?? "");
  }

  #bound(): number {
    return this.#dice.chance(0.8) ? this.past() : this.#dice.pick([0, -1, this.#clock.revision + FAR]);
  }

  #compare(): Message {
    const dice = this.#dice;
    const operands = [
      { version: dice.between(0, 3) },
      { create_revision: dice.pick([0, this.#bound()]) },
      { mod_revision: this.#bound() },
      { value: this.value() },
      { lease: dice.pick([0n, this.lease()]) },
    ];
    const target = dice.between(0, 4);
    const operand = dice.chance(0.95) ? operands[target] : dice.pick([{}, ...operands]);
    return { ...this.span(0.1), result: dice.between(0, 3), target, ...operand };
  }
}
