// Runs a function as a serializable transaction, with optimistic concurrency control.
//
// Each read request checks all earlier reads, so the function only ever sees values that existed together. Its result
// or exception is therefore valid without a further request if it writes nothing. The commit checks all reads again.

import { ClientError } from "../errors.ts";
import { REQUEST_OPTIONS, checkWriteOptions } from "../ignored-options.ts";
import type { RetryDeps } from "../retry.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import { cleanKey } from "../wire/percent-encoding.ts";
import type { Node, TypedNode } from "../wire/schemas.ts";
import { unchanged } from "./checks.ts";
import { CONFLICT, retryOnConflict } from "./conflict-loop.ts";
import type { Txn } from "./txn.ts";

/** What a read needs of a `TypedKey`. */
interface Validator<T> {
  readonly key: string;
  readonly validate: (node: Node) => Promise<TypedNode<T>>;
}

/**
 * What {@link Client.transact} passes to its function: the checks and writes of a {@link Txn}, and a checked read.
 *
 * If you `set` a key that you have read and that expires, pass `ttl` or `lease`, or the call fails with E_HAS_EXPIRY.
 */
export interface Transaction extends Omit<Txn, "get" | "commit"> {
  /** Reads a typed key. Throws E_INVALID_VALUE if it is invalid. */
  find<Output>(key: Validator<Output>): Promise<TypedNode<Output> | null>;
  /**
   * Reads a file, or returns null if it is missing. The transaction commits only if that is still true.
   *
   * @throws {ClientError} E_INVALID_VALUE for a directory, or E_CONFIG for a key that the transaction has written
   */
  find(key: string): Promise<Node | null>;
}

/** What a transaction needs of a client. */
interface Session extends RetryDeps {
  txn(): Txn;
}

/** See {@link Client.transact}. */
export async function transact<T>(
  client: Session,
  run: (txn: Transaction) => T | Promise<T>,
  options: RequestOptions,
): Promise<T> {
  checkWriteOptions("transact", options, REQUEST_OPTIONS);
  return retryOnConflict(client, options.signal, () => new Attempt(client, options).run(run));
}

/** One run of the function. */
class Attempt {
  readonly #client: Session;
  readonly #options: RequestOptions;
  /** The function's own checks and writes. */
  readonly #txn: Txn;
  /** The keys that have been read. All had these nodes at the store index of the latest read. */
  readonly #nodes = new Map<string, Node | null>();
  /** The keys for the next read request, which concurrent `find` calls share. */
  readonly #wanted = new Set<string>();
  /** Resolves when no read request is in flight. Each waits for the previous one, whose keys it must check. */
  #reading: Promise<unknown> = Promise.resolve();
  #hasConflict = false;

  constructor(client: Session, options: RequestOptions) {
    this.#client = client;
    this.#options = options;
    this.#txn = client.txn();
  }

  async run<T>(run: (txn: Transaction) => T | Promise<T>): Promise<T | typeof CONFLICT> {
    const txn = Object.assign(this.#txn, {
      find: this.#find.bind(this),
      get: () => misuse("inside transact, read with txn.find"),
      commit: () => misuse("transact commits when its function returns"),
    });
    const [outcome] = await Promise.allSettled([Promise.try(run, txn)]);
    this.#txn.seal();
    await this.#reading;
    // The function may have caught the error of the read that found the conflict.
    if (this.#hasConflict) return CONFLICT;
    if (outcome.status === "rejected") throw outcome.reason;
    return (await this.#commit()) ? outcome.value : CONFLICT;
  }

  #find<Output>(key: Validator<Output>): Promise<TypedNode<Output> | null>;
  #find(key: string): Promise<Node | null>;
  async #find(target: string | Validator<unknown>): Promise<Node | TypedNode<unknown> | null> {
    const key = cleanKey(this.#txn.keyOf(target));
    if (this.#txn.writesTo(key)) misuse(`transact cannot read ${key} after writing it`);
    this.#wanted.add(key);
    const read = this.#reading.then(() => this.#read(key));
    this.#reading = read.catch(() => undefined);
    const node = await read;
    if (node?.dir === true) {
      const message = `${key} is a directory, whose contents a transaction cannot check; read a version key`;
      throw new ClientError("E_INVALID_VALUE", message, { key });
    }
    return node === null || typeof target === "string" ? node : target.validate({ ...node, key: target.key });
  }

  async #read(key: string): Promise<Node | null> {
    if (!this.#nodes.has(key) && !this.#hasConflict) {
      const keys = [...this.#wanted.add(key).difference(this.#nodes)];
      this.#wanted.clear();
      const request = this.#checkReads();
      for (const one of keys) request.get(one);
      const { ok, reads } = await request.commit({ ...this.#options, precedesWrite: true });
      if (ok) keys.forEach((one, position) => this.#nodes.set(one, reads[position] ?? null));
      else this.#hasConflict = true;
    }
    if (this.#hasConflict) throw new DOMException("a key has changed, so transact runs again", "AbortError");
    return this.#nodes.get(key) ?? null;
  }

  /** Returns false if a key has changed since it was read. */
  async #commit(): Promise<boolean> {
    for (const [key, node] of this.#nodes) {
      if (node === null || !this.#txn.omitsExpiry(key)) continue;
      if (node.expiration === null && node.lease === undefined) continue;
      const message = `${key} expires, which the write would change; pass ttl: seconds or null, or a lease`;
      throw new ClientError("E_HAS_EXPIRY", message, { key });
    }
    const { checks, writes } = await this.#txn.operations();
    if (checks.length === 0 && writes.length === 0) return true;
    const readCount = this.#nodes.size;
    // The reads come first, because the function may have derived a check of its own from an outdated read.
    const { failedCheck } = await (await this.#txn.after(this.#checkReads())).commit(this.#options);
    if (failedCheck === null) return true;
    if (failedCheck < readCount) return false;
    const key = this.#txn.checkedKey(failedCheck - readCount);
    throw new ClientError("E_CHECK_FAILED", `the check of ${key} has failed, and nothing was written`, {
      key,
    });
  }

  /** Starts a transaction with one check for each read. */
  #checkReads(): Txn {
    const txn = this.#client.txn();
    for (const [key, node] of this.#nodes) txn.check(unchanged(key, node));
    return txn;
  }
}

function misuse(message: string): never {
  throw new ClientError("E_CONFIG", message);
}
