// Seeded random numbers (sfc32). Each purpose has its own stream, so that draws in one component do not shift
// the values that another component gets.

const WARM_UP_COUNT = 12;

/** A pseudo-random stream determined by a seed and a purpose. */
export class RandomStream {
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  constructor(seed: number, purpose: string) {
    this.#a = seed >>> 0;
    this.#b = Math.floor(seed / 2 ** 32) >>> 0;
    this.#c = hashText(purpose);
    for (let i = 0; i < WARM_UP_COUNT; i++) this.#next();
  }

  /** Returns a uniform integer in [0, n). */
  below(n: number): number {
    return Math.floor((this.#next() / 2 ** 32) * n);
  }

  /** Returns a uniform integer in [from, through]. */
  between(from: number, through: number): number {
    return from + this.below(through - from + 1);
  }

  /** Returns true with the given probability. */
  chance(probability: number): boolean {
    return this.#next() < probability * 2 ** 32;
  }

  /** Returns a random element of a non-empty list. */
  pick<T>(items: readonly [T, ...T[]]): T {
    return items[this.below(items.length)] ?? items[0];
  }

  #next(): number {
    const sum = (this.#a + this.#b + this.#counter) >>> 0;
    this.#counter = (this.#counter + 1) >>> 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) >>> 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) >>> 0;
    return sum;
  }
}

function hashText(text: string): number {
  let hash = 0x811c_9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193) >>> 0;
  return hash;
}
