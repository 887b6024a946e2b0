// Gives a migration access to the v3 keys under one prefix: full reads, bulk writes, and the switch between
// APIs.

import { Store, textToBytes, type UnixNanos } from "@kv/store";
import { GatewayError, reasonOf } from "../errors.ts";
import { EtcdClient, type EtcdUser } from "../etcd/client.ts";
import type { EtcdTls } from "../etcd/connection.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Change, Compare, TxnRequest } from "../etcd/messages.ts";
import { notModifiedAfter, put, remove } from "../etcd/txn.ts";
import { assertNoKubernetes } from "../checks/kubernetes.ts";
import { isStorePath, KEYS_ROOT, Layout, NAMESPACES, USERS_ROOT } from "../layout.ts";
import { Leases } from "../write/leases.ts";
import { lastMigration, loadAt, type LastMigration } from "../cache/load.ts";
import { SERVES_V2 } from "../cache/control-keys.ts";
import { directoryMarker } from "../cache/revision-snapshot.ts";
import type { Difference, MigrationNode } from "./diff.ts";
import { Migration } from "./migration.ts";
import { batchesOf, removalBatchesOf } from "./txn-batches.ts";

/** The configuration of {@link V3Keys}. */
export interface V3KeysOptions {
  /** etcd's client URLs. */
  readonly endpoints: readonly string[];
  /** The TLS settings for etcd. If null, the system trust store is used. */
  readonly tls: EtcdTls | null;
  /** The etcd v3 user. If null, the client is anonymous or is identified by its certificate's CN. */
  readonly user: EtcdUser | null;
  /** The gateways' key prefix, or "" for none. */
  readonly prefix: string;
  /** Returns the wall-clock time in Unix nanoseconds. */
  readonly now: () => UnixNanos;
}

/** A node as it is stored in etcd. */
export interface V3Node extends MigrationNode {
  /** The revision of its last modification. */
  readonly revision: number;
  /**
   * Whether it is attached to a v3 client's lease. Its expiration is unknown then, so `expiration` is null.
   */
  readonly isLeased?: boolean;
}

/** The v3 keys and the migration state at one revision. */
export interface V3Snapshot extends LastMigration {
  /** The highest index that gateway clients may have seen. */
  readonly index: number;
  /** Whether gateways proxy requests to etcd's v2 API. */
  readonly servesV2: boolean;
  /** The number of registered gateways. */
  readonly gatewayCount: number;
  /**
   * Whether the keys were migrated from a listing, so that v2 may have hidden keys that were never copied.
   */
  readonly isListed: boolean;
  /** The v2 index at the last switch to v3, or null if it is unknown. */
  readonly v2Index: number | null;
  /** Digests of the v2 files at the last switch. Empty if none were stored. */
  readonly v2Digests: Uint8Array;
  /**
   * The revision that the first rollback attempt since the switch began to copy, or null if there was none.
   */
  readonly rollbackRevision: number | null;
  /** The nodes by store path: keys under `/1`, and users, roles and the auth flag under `/2`. */
  readonly nodes: ReadonlyMap<string, V3Node>;
}

/** The state that a switch to v3 stores for gateways and later migrations. */
export interface SwitchOptions {
  /** Writes after the revision `since` get indexes above this one. */
  readonly index: number;
  readonly since: number;
  /** Whether the keys came from a listing, so that v2 may have more. Default: false. */
  readonly isListed?: boolean;
  /** The index of the v2 store. Default: `index`. */
  readonly v2Index?: number;
  /** Opaque data for later migrations, up to a few hundred kilobytes. Default: empty. */
  readonly v2Digests?: Uint8Array;
}

/** Options for writing and deleting nodes. */
export interface WriteOptions {
  /** The migration. Writes fail once it has lost its lock or hold. */
  readonly move: Migration;
  /** Called after each batch with the number of nodes done so far and the batch's revision. */
  readonly onWritten: (count: number, revision: number) => void;
}

const NAMED_MAX = 3;

/** Limits the retries, because each hold blocks client writes. */
const HOLDS_MAX = 3;

const TOPS: ReadonlySet<string> = new Set(["/", ...NAMESPACES, USERS_ROOT]);

/** The gateway keys in one etcd 3 cluster. */
export class V3Keys implements AsyncDisposable {
  readonly #client: EtcdClient;
  readonly #layout: Layout;
  readonly #hasPrefix: boolean;
  readonly #leases: Leases;
  readonly #now: () => UnixNanos;

  /** Connects lazily, on the first call. */
  constructor(options: V3KeysOptions) {
    const { tls, now } = options;
    this.#client = new EtcdClient({ ...options, tls: () => tls, onEndpoint: () => {} });
    this.#layout = new Layout(options.prefix);
    this.#hasPrefix = options.prefix !== "";
    this.#leases = new Leases(this.#client, now);
    this.#now = now;
  }

  /**
   * Reads all keys at `revision`, or at the current revision.
   *
   * @throws {GatewayError} E_ETCD
   */
  async read(revision?: number): Promise<V3Snapshot> {
    for (;;) {
      try {
        return await this.#readAt(revision);
      } catch (error) {
        // compacted during the read, so retry
        if (!(error instanceof RpcError && error.isCompacted) || revision !== undefined) return fail(error);
      }
    }
  }

  /**
   * Reads all keys at `revision`. Returns null if it has been compacted.
   *
   * @throws {GatewayError} E_ETCD
   */
  async readAtRevision(revision: number): Promise<V3Snapshot | null> {
    try {
      return await this.#readAt(revision);
    } catch (error) {
      if (error instanceof RpcError && error.isCompacted) return null;
      return fail(error);
    }
  }

  /**
   * Reports whether etcd's v3 API has authentication enabled.
   *
   * @throws {GatewayError} E_ETCD
   */
  async isAuthEnabled(): Promise<boolean> {
    return this.#client.isAuthEnabled().catch(fail);
  }

  /**
   * Acquires the migration lock.
   *
   * @throws {GatewayError} E_MOVE if another migration holds it; E_KUBERNETES if etcd has Kubernetes data and
   *   there is no prefix
   */
  async begin(): Promise<Migration> {
    const hint = "which must not be migrated: set --prefix to the gateways' prefix";
    if (!this.#hasPrefix) await assertNoKubernetes(this.#client, hint).catch(fail);
    return Migration.begin(this.#client, this.#layout).catch(fail);
  }

  /**
   * Makes all gateways hold requests and then calls `work`, which must end with the switch. If the hold
   * expires first, `work` is retried under a new hold unless `isOnce` is set.
   *
   * @throws {GatewayError} E_MOVE if a gateway does not acknowledge the hold or every hold expires. Errors
   *   from `work` are rethrown.
   */
  async whileHeld<T>(
    migration: Migration,
    work: () => Promise<T>,
    { isOnce = false }: { readonly isOnce?: boolean } = {},
  ): Promise<T> {
    return migration.whileHeld(work, isOnce ? 1 : HOLDS_MAX).catch(fail);
  }

  /**
   * Applies a difference.
   *
   * @throws {GatewayError} E_ETCD, naming the keys that etcd rejected; E_MOVE
   * @throws {TypeError} before any change, if a node is outside `/1` and `/2`
   */
  async write({ gone, changed }: Difference, options: WriteOptions): Promise<void> {
    checkStorePaths([...gone, ...changed]);
    await this.#commitBatches(removalBatchesOf(gone), options, (node) => this.#removalOf(node));
    await this.#commitBatches(batchesOf(changed), options, (node) => this.#putsOf(node), {
      done: gone.length,
    });
  }

  /**
   * Deletes nodes, provided that their files have not been modified since they were read.
   *
   * @throws {GatewayError} E_MOVE if a file was modified or the migration has ended; E_ETCD. Earlier batches
   *   stay deleted.
   */
  async remove(nodes: readonly V3Node[], options: WriteOptions): Promise<void> {
    checkStorePaths(nodes);
    // The compare also holds if the file has expired.
    const guard = ({ path, value, revision }: V3Node): Compare[] =>
      value === null ? [] : [notModifiedAfter(this.#layout.file(path), revision)];
    await this.#commitBatches(removalBatchesOf(nodes), options, (node) => this.#removalOf(node), { guard });
  }

  /**
   * Switches gateways to the v3 keys and releases the hold. Returns the revision of the switch.
   *
   * @throws {GatewayError} E_MOVE if the hold has expired
   */
  async serveV3(
    migration: Migration,
    { index, since, isListed = false, v2Index = index, v2Digests = new Uint8Array() }: SwitchOptions,
  ): Promise<number> {
    const offset = Buffer.from(String(Math.max(0, index - since)));
    return this.#switch(migration, [
      put(this.#layout.offset, offset),
      put(this.#layout.v2Index, Buffer.from(String(v2Index))),
      put(this.#layout.v2Digests, v2Digests),
      remove(this.#layout.rollback),
      remove(this.#layout.serves),
      isListed ? put(this.#layout.listed, new Uint8Array()) : remove(this.#layout.listed),
    ]);
  }

  /**
   * Records that the keys at `revision` are about to be copied to v2, so that a retry can recognize the
   * copies.
   *
   * @throws {GatewayError} E_MOVE if the migration has ended; E_ETCD
   */
  async beginRollback({ compares }: Migration, revision: number): Promise<void> {
    const changes = [put(this.#layout.rollback, Buffer.from(String(revision)))];
    await this.#commit({ compares, changes }).catch(fail);
  }

  /**
   * Switches gateways to proxying etcd's v2 API and releases the hold.
   *
   * @throws {GatewayError} E_MOVE if the hold has expired or keys were written after `revision`
   */
  async serveV2(migration: Migration, revision: number): Promise<void> {
    const ranges = [this.#layout.filesBelow(KEYS_ROOT), this.#layout.directoriesFrom(KEYS_ROOT)];
    const compares = ranges.map((range) => notModifiedAfter(range, revision));
    await this.#switch(migration, [put(this.#layout.serves, Buffer.from(SERVES_V2))], compares);
  }

  /** Closes the connection. */
  [Symbol.asyncDispose](): Promise<void> {
    this.#client.close();
    return Promise.resolve();
  }

  async #readAt(revision: number | undefined): Promise<V3Snapshot> {
    const migration = await lastMigration(this.#client, this.#layout, revision);
    const valueOf = async (key: Uint8Array): Promise<Buffer | undefined> =>
      (await this.#client.range({ key, end: null, revision: migration.revision })).kvs[0]?.value;
    const isListed = (await valueOf(this.#layout.listed)) !== undefined;
    const v2Index = parseNumber(await valueOf(this.#layout.v2Index));
    const v2Digests = (await valueOf(this.#layout.v2Digests)) ?? new Uint8Array();
    const rollbackRevision = parseNumber(await valueOf(this.#layout.rollback));
    const snapshot = await loadAt(this.#client, this.#layout, [this.#layout.all], migration.revision);
    const { offset, controlKeys, unmarked } = snapshot;
    const store = new Store({ namespaces: NAMESPACES, now: this.#now });
    store.adopt(snapshot.image);
    const nodes = new Map<string, V3Node>();
    for (const { path, value, expiration, modifiedIndex } of store.walk("/")) {
      if (TOPS.has(path)) continue;
      const [isImplied, isLeased] = [unmarked.has(path), store.peekNode(path)?.lease !== undefined];
      nodes.set(path, { path, value, expiration, isImplied, isLeased, revision: modifiedIndex - offset });
    }
    const { servesV2, gateways } = controlKeys;
    const index = migration.revision + offset;
    return {
      ...migration,
      index,
      servesV2,
      gatewayCount: gateways.size,
      isListed,
      v2Index,
      v2Digests,
      rollbackRevision,
      nodes,
    };
  }

  #removalOf({ path, value }: MigrationNode): readonly Change[] {
    if (value === null) return [remove(this.#layout.directory(path))];
    return [remove(this.#layout.file(path)), remove(this.#layout.change(path))];
  }

  async #putsOf({ path, value, expiration }: MigrationNode): Promise<readonly Change[]> {
    const lease = expiration === null ? 0n : await this.#leases.grant(expiration);
    if (value === null) return [put(this.#layout.directory(path), directoryMarker(lease))];
    return [put(this.#layout.file(path), textToBytes(value), lease)];
  }

  async #switch(migration: Migration, changes: readonly Change[], compares: Compare[] = []): Promise<number> {
    return this.#commit({
      compares: [...migration.compares, ...compares],
      changes: [...changes, remove(this.#layout.hold)],
    }).catch(fail);
  }

  /** Commits one transaction per batch. `done` nodes were written before; `guard` adds compares for a node. */
  async #commitBatches<T extends MigrationNode>(
    batches: Iterable<readonly T[]>,
    { move, onWritten }: WriteOptions,
    changesOf: (node: T) => readonly Change[] | Promise<readonly Change[]>,
    { done = 0, guard = () => [] }: { done?: number; guard?: (node: T) => Compare[] } = {},
  ): Promise<void> {
    for (const batch of batches) {
      const compares = [...move.compares, ...batch.flatMap(guard)];
      const revision = await Promise.all(batch.map(async (node) => changesOf(node)))
        .then((changes) => this.#commit({ compares, changes: changes.flat() }))
        .catch((error: unknown) => fail(error, batch));
      onWritten((done += batch.length), revision);
    }
  }

  /** Commits a transaction and returns its revision. */
  async #commit(request: TxnRequest): Promise<number> {
    const { succeeded, header } = await this.#client.txn(request);
    if (succeeded) return header.revision;
    throw new GatewayError(
      "E_MOVE",
      "nothing was switched: v3 keys changed concurrently, or the migration's lease expired; try again",
    );
  }
}

/** Rethrows an `RpcError` as a `GatewayError` that names the affected keys. */
function fail(error: unknown, nodes: readonly MigrationNode[] = []): never {
  if (!(error instanceof RpcError)) throw error;
  const names = nodes.slice(0, NAMED_MAX).map(({ path }) => path.slice(KEYS_ROOT.length));
  const others = nodes.length > NAMED_MAX ? `, and ${nodes.length - NAMED_MAX} more` : "";
  const where = names.length === 0 ? "" : ` (${names.join(", ")}${others})`;
  throw new GatewayError("E_ETCD", `${reasonOf(error)}${where}`, { cause: error });
}

function parseNumber(value: Buffer | undefined): number | null {
  return value === undefined ? null : Number(value.toString());
}

function checkStorePaths(nodes: readonly MigrationNode[]): void {
  const invalid = nodes.find(({ path }) => !isStorePath(path));
  if (invalid !== undefined)
    throw new TypeError(`${invalid.path} is not a store path: keys are below ${KEYS_ROOT}`);
}
