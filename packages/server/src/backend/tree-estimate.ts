// Estimates what v3 keys add to `Store.treeBytes`, in constant memory, because they may not fit into the heap.

import { DIRECTORY_BYTES, FILE_BYTES, storedBytes, type StoredValue } from "@kv/store/internal";
import { KEYS_NAMESPACE } from "../entries/v2/request.ts";
import { hashOf } from "./key-scan.ts";

/** With more directories, their size is extrapolated from a sample, with an error of about 1 %. */
const SAMPLE_MAX = 32_768;

export class TreeEstimate {
  #fileBytes = 0;
  /** The size of each directory whose hash is a multiple of `#stride`. */
  readonly #sample = new Map<number, number>();
  #sampleBytes = 0;
  #stride = 1;
  #lastParent = "";

  get sizeBytes(): number {
    return this.#fileBytes + this.#sampleBytes * this.#stride;
  }

  /** Adds a file and its parents. `path` has no namespace. */
  add(path: string, value: StoredValue): void {
    const parent = path.slice(0, path.lastIndexOf("/"));
    const pathBytes = KEYS_NAMESPACE.length + parent.length + storedBytes(path.slice(parent.length + 1));
    this.#fileBytes += FILE_BYTES + pathBytes + storedBytes(value);
    if (parent === this.#lastParent) return;
    this.#lastParent = parent;
    let [hash, length] = [0, KEYS_NAMESPACE.length];
    for (const name of parent.split("/").slice(1)) {
      hash = hashOf(name, hashOf("/", hash));
      this.#addDirectory(hash, DIRECTORY_BYTES + length + storedBytes(name));
      length += 1 + name.length;
    }
  }

  #addDirectory(hash: number, sizeBytes: number): void {
    if (hash % this.#stride !== 0 || this.#sample.has(hash)) return;
    this.#sampleBytes += sizeBytes;
    if (this.#sample.set(hash, sizeBytes).size <= SAMPLE_MAX) return;
    this.#stride *= 2;
    for (const [other, otherBytes] of this.#sample)
      if (other % this.#stride !== 0 && this.#sample.delete(other)) this.#sampleBytes -= otherBytes;
  }
}
