// What each write demands of the tree before it changes anything. The store asks here first; who carries writes out
// elsewhere, and follows with a store, asks here as well. Hot path.

import { ErrorCode, EtcdError } from "./errors.ts";
import type { StoreNode } from "./node.ts";
import type { Condition, DeleteOptions, SetOptions, UpdateOptions } from "./options.ts";
import { canonicalPath } from "./path.ts";
import { newStats, type StoreStats } from "./stats.ts";
import { Tree, type Place } from "./tree.ts";

/**
 * The rules of one store. Each method throws the {@link EtcdError} that the write would throw now, and changes nothing
 * but the counter of refusals.
 */
export class Rules {
  /** @internal */
  tree: Tree = new Tree();
  /** @internal */
  stats: StoreStats = newStats();
  /** @internal */
  index = 0;
  /** A few; asked for a text, a Set of the runtime looks for the one instance of it first, for longer than all of this takes. */
  readonly #readOnly: readonly string[];

  /** @internal */
  constructor(readOnly: ReadonlySet<string>) {
    this.#readOnly = [...readOnly];
  }

  /** Asks about `Store.set`. */
  checkSet(path: string, options: Pick<SetOptions, "refresh">): void {
    this.placeToSet(canonicalPath(path), options);
  }

  /** Asks about `Store.create`; the name of a unique key is in `path` already. */
  checkCreate(path: string): void {
    this.placeToCreate(canonicalPath(path));
  }

  /** Asks about `Store.update`. */
  checkUpdate(path: string, options: Pick<UpdateOptions, "value">): void {
    this.nodeToUpdate(canonicalPath(path), options);
  }

  /** Asks about `Store.compareAndSwap`. */
  checkCompareAndSwap(path: string, condition: Condition): void {
    this.nodeToSwap(canonicalPath(path), condition);
  }

  /** Asks about `Store.delete`. */
  checkDelete(path: string, options: DeleteOptions): void {
    this.nodeToDelete(canonicalPath(path), options);
  }

  /** Asks about `Store.compareAndDelete`. */
  checkCompareAndDelete(path: string, condition: Condition): void {
    this.matching(canonicalPath(path), condition, "compareAndDeleteFail");
  }

  /** @internal */
  placeToSet(path: string, { refresh }: Pick<SetOptions, "refresh">): Place {
    if (this.#readOnly.includes(path)) throw this.#refuse("setsFail", ErrorCode.RootReadOnly, "/");
    const place = this.#locate(path, "setsFail");
    if (place.node === null && refresh) this.find(path, "setsFail");
    if (place.node?.isDirectory === true) throw this.#refuse("setsFail", ErrorCode.NotAFile, path);
    return place;
  }

  /** @internal */
  placeToCreate(path: string): Place {
    if (this.#readOnly.includes(path)) throw this.#refuse("createFail", ErrorCode.RootReadOnly, "/");
    const place = this.#locate(path, "createFail");
    if (place.node !== null) throw this.#refuse("createFail", ErrorCode.KeyExists, path);
    return place;
  }

  /** @internal */
  nodeToUpdate(path: string, { value }: Pick<UpdateOptions, "value">): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#refuse("updateFail", ErrorCode.RootReadOnly, "/");
    const node = this.find(path, "updateFail");
    if (node.isDirectory && value !== "") throw this.#refuse("updateFail", ErrorCode.NotAFile, path);
    return node;
  }

  /** @internal */
  nodeToSwap(path: string, condition: Condition): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#refuse("compareAndSwapFail", ErrorCode.RootReadOnly, "/");
    return this.matching(path, condition, "compareAndSwapFail");
  }

  /** @internal */
  nodeToDelete(path: string, options: DeleteOptions): StoreNode {
    if (this.#readOnly.includes(path)) throw this.#refuse("deleteFail", ErrorCode.RootReadOnly, "/");
    const node = this.find(path, "deleteFail");
    if (node.children === null) return node;
    if (!options.dir && !options.recursive) throw this.#refuse("deleteFail", ErrorCode.NotAFile, path);
    if (node.children.size > 0 && !options.recursive) {
      throw this.#refuse("deleteFail", ErrorCode.DirectoryNotEmpty, path);
    }
    return node;
  }

  /** @internal */
  matching(path: string, condition: Condition, counter: keyof StoreStats): StoreNode {
    const node = this.find(path, counter);
    if (node.isDirectory) throw this.#refuse(counter, ErrorCode.NotAFile, path);
    const cause = mismatch(node, condition);
    if (cause !== "") throw this.#refuse(counter, ErrorCode.CompareFailed, cause);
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

  #refuse(counter: keyof StoreStats, code: ErrorCode, cause: string): EtcdError {
    this.stats[counter]++;
    return new EtcdError(code, cause, this.index);
  }
}

/** What does not match, as etcd words it; "" if the condition holds. */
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
