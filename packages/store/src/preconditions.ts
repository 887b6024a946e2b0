// The preconditions of each write. The store checks them before changing anything. A caller that executes
// writes elsewhere and mirrors them into a store can check them too.

import { ErrorCode, EtcdError } from "./errors.ts";
import type { StoreNode } from "./node.ts";
import type { Condition, DeleteOptions, SetOptions, UpdateOptions } from "./options.ts";
import { canonicalPath } from "./path.ts";
import { newStats, type StoreStats } from "./stats.ts";
import { Tree, type Place } from "./tree.ts";

/**
 * Checks whether a write would succeed. Each method throws the {@link EtcdError} that the write would throw,
 * and changes only the failure counter.
 */
export class Rules {
  /** @internal */
  tree: Tree = new Tree();
  /** @internal */
  stats: StoreStats = newStats();
  /** @internal */
  index = 0;
  /**
   * An array is faster than a Set for these few paths, because a Set lookup internalizes the string first.
   */
  readonly #readOnly: readonly string[];

  /** @internal */
  constructor(readOnly: ReadonlySet<string>) {
    this.#readOnly = [...readOnly];
  }

  /** Checks the preconditions of `Store.set`. */
  checkSet(path: string, options: Pick<SetOptions, "refresh">): void {
    this.placeToSet(canonicalPath(path), options);
  }

  /**
   * Checks the preconditions of `Store.create`. For an in-order key, `path` must include the generated name.
   */
  checkCreate(path: string): void {
    this.placeToCreate(canonicalPath(path));
  }

  /** Checks the preconditions of `Store.update`. */
  checkUpdate(path: string, options: Pick<UpdateOptions, "value">): void {
    this.nodeToUpdate(canonicalPath(path), options);
  }

  /** Checks the preconditions of `Store.compareAndSwap`. */
  checkCompareAndSwap(path: string, condition: Condition): void {
    this.nodeToSwap(canonicalPath(path), condition);
  }

  /** Checks the preconditions of `Store.delete`. */
  checkDelete(path: string, options: DeleteOptions): void {
    this.nodeToDelete(canonicalPath(path), options);
  }

  /** Checks the preconditions of `Store.compareAndDelete`. */
  checkCompareAndDelete(path: string, condition: Condition): void {
    this.matching(canonicalPath(path), condition, "compareAndDeleteFail");
  }

  /** @internal */
  placeToSet(path: string, { refresh }: Pick<SetOptions, "refresh">): Place {
    if (this.#readOnly.includes(path)) throw this.#fail("setsFail", ErrorCode.RootReadOnly, "/");
    const place = this.#locate(path, "setsFail");
    if (place.node === null && refresh) this.find(path, "setsFail");
    if (place.node?.isDirectory === true) throw this.#fail("setsFail", ErrorCode.NotAFile, path);
    return place;
  }

  /** @internal */
  placeToCreate(path: string): Place {
    if (this.#readOnly.includes(path)) throw this.#fail("createFail", ErrorCode.RootReadOnly, "/");
    const place = this.#locate(path, "createFail");
    if (place.node !== null) throw this.#fail("createFail", ErrorCode.KeyExists, path);
    return place;
  }

  /** @internal */
  nodeToUpdate(path: string, { value }: Pick<UpdateOptions, "value">): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#fail("updateFail", ErrorCode.RootReadOnly, "/");
    const node = this.find(path, "updateFail");
    if (node.isDirectory && value !== "") throw this.#fail("updateFail", ErrorCode.NotAFile, path);
    return node;
  }

  /** @internal */
  nodeToSwap(path: string, condition: Condition): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#fail("compareAndSwapFail", ErrorCode.RootReadOnly, "/");
    return this.matching(path, condition, "compareAndSwapFail");
  }

  /** @internal */
  nodeToDelete(path: string, options: DeleteOptions): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#fail("deleteFail", ErrorCode.RootReadOnly, "/");
    const node = this.find(path, "deleteFail");
    if (node.children === null) return node;
    if (!options.dir && !options.recursive) throw this.#fail("deleteFail", ErrorCode.NotAFile, path);
    if (node.children.size > 0 && !options.recursive) {
      throw this.#fail("deleteFail", ErrorCode.DirectoryNotEmpty, path);
    }
    return node;
  }

  /** @internal */
  matching(path: string, condition: Condition, counter: keyof StoreStats): StoreNode {
    const node = this.find(path, counter);
    if (node.isDirectory) throw this.#fail(counter, ErrorCode.NotAFile, path);
    const cause = mismatch(node, condition);
    if (cause !== "") throw this.#fail(counter, ErrorCode.CompareFailed, cause);
    return node;
  }

  /** @internal */
  find(path: string, counter: keyof StoreStats): StoreNode {
    try {
      return this.tree.find(path, this.index);
    } catch (error) {
      this.stats[counter]++;
      throw error;
    }
  }

  #locate(path: string, counter: keyof StoreStats): Place {
    try {
      return this.tree.locate(path, this.index);
    } catch (error) {
      this.stats[counter]++;
      throw error;
    }
  }

  #fail(counter: keyof StoreStats, code: ErrorCode, cause: string): EtcdError {
    this.stats[counter]++;
    return new EtcdError(code, cause, this.index);
  }
}

/** Returns etcd's `cause` for a failed comparison, or "" if the condition holds. */
function mismatch(node: StoreNode, condition: Condition): string {
  const { prevValue, prevIndex } = condition;
  const isIndexWrong = Number(prevIndex) !== 0 && Number(prevIndex) !== node.modifiedIndex;
  const isValueWrong = prevValue !== "" && prevValue !== node.value;
  if (!isIndexWrong && !isValueWrong) return "";
  const indexCause = `[${prevIndex} != ${node.modifiedIndex}]`;
  const valueCause = `[${prevValue} != ${node.value}]`;
  if (!isValueWrong) return indexCause;
  return isIndexWrong ? `${valueCause} ${indexCause}` : valueCause;
}
