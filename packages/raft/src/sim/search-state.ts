// The state of the linearizability search: the placed operations, the resulting register value, and the
// visited states. All completed operations before `base` are placed, which keeps a state's key short for any
// history length.

const WORD_BITS = 32;

/** A bit set of placed operations. Completed ("known") operations come first, then unanswered ones. */
export class SearchState {
  value: number | null = null;
  /** Number of completed operations that are placed. */
  placedCount = 0;
  /** Position of the first unplaced completed operation. */
  base = 0;
  readonly #knownCount: number;
  readonly #words: Uint32Array;
  readonly #seen = new Set<string>();
  // No completed operation at or after this position is placed.
  #end = 0;

  constructor(knownCount: number, count: number) {
    this.#knownCount = knownCount;
    this.#words = new Uint32Array(Math.ceil((count + 1) / WORD_BITS));
  }

  has(position: number): boolean {
    return (this.#words[position >>> 5]! & (1 << (position & 31))) !== 0;
  }

  /** Places an operation. Returns false and changes nothing if the resulting state was already visited. */
  place(position: number, value: number | null): boolean {
    const before = { base: this.base, end: this.#end, value: this.value };
    this.#flip(position);
    this.value = value;
    if (position < this.#knownCount) {
      this.placedCount++;
      while (this.base < this.#knownCount && this.has(this.base)) this.base++;
      this.#end = Math.max(this.#end, position + 1);
    }
    const text = this.#text();
    if (!this.#seen.has(text)) {
      this.#seen.add(text);
      return true;
    }
    this.#flip(position);
    this.value = before.value;
    this.base = before.base;
    this.#end = before.end;
    if (position < this.#knownCount) this.placedCount--;
    return false;
  }

  /** Undoes `place`. */
  remove(position: number, valueBefore: number | null): void {
    this.#flip(position);
    this.value = valueBefore;
    if (position >= this.#knownCount) return;
    this.placedCount--;
    this.base = Math.min(this.base, position);
    while (this.#end > this.base && !this.has(this.#end - 1)) this.#end--;
  }

  #flip(position: number): void {
    this.#words[position >>> 5]! ^= 1 << (position & 31);
  }

  #text(): string {
    let text = `${this.base} ${this.value}`;
    for (let i = this.base >>> 5; i * WORD_BITS < this.#end; i++) text += ` ${this.#words[i]}`;
    text += "/";
    for (let i = this.#knownCount >>> 5; i < this.#words.length; i++) text += ` ${this.#words[i]}`;
    return text;
  }
}
