// All keys that gateways of one prefix serve, for who moves them: read as a whole, written in bulk, and switched from one
// API to the other.

import { Store, textToBytes, type UnixNanos } from "@kv/store";
import { GatewayError, reasonOf } from "../errors.ts";
import { EtcdClient, type EtcdUser } from "../etcd/client.ts";
import type { EtcdTls } from "../etcd/connection.ts";
import { RpcError } from "../etcd/errors.ts";
import type { Change, Compare, TxnRequest } from "../etcd/messages.ts";
import { refuseKubernetes } from "../kubernetes.ts";
import { hasPlace, KEYS_ROOT, Layout, NAMESPACES, USERS_ROOT } from "../layout.ts";
import { Leases } from "../leases.ts";
import { lastMove, loadAt, type LastMove } from "../load.ts";
import { SERVES_V2 } from "../notices.ts";
import { directoryMark } from "../picture.ts";
import type { Difference, MovedNode } from "./difference.ts";
import { Move } from "./move.ts";
import { partsOf, removalPartsOf } from "./transactions.ts";

/** Where etcd is. */
export interface V3KeysOptions {
  /** etcd's client URLs. */
  readonly endpoints: readonly string[];
  /** null: only what the system trusts. */
  readonly tls: EtcdTls | null;
  /** The v3 user; null: nobody, or the name in the certificate. */
  readonly user: EtcdUser | null;
  /** In front of all keys, as the gateways have it; "" is none. */
  readonly prefix: string;
  /** The wall clock in Unix nanoseconds. */
  readonly now: () => UnixNanos;
}

/** A node as it stands in etcd. */
export interface V3Node extends MovedNode {
  /** The revision of its last change. */
  readonly revision: number;
  /** It ends with a lease of v3 software, which does not tell when that is: `expiration` is null. */
  readonly isLeased?: boolean;
}

/** What gateways serve, or would. */
export interface V3Picture extends LastMove {
  /** The greatest index that clients of gateways may have seen. */
  readonly index: number;
  /** Gateways pass requests on to etcd's v2 API. */
  readonly servesV2: boolean;
  /** How many of them ran. */
  readonly gatewayCount: number;
  /** The keys have come by a listing of v2, which may have others that never were here. */
  readonly isListed: boolean;
  /** The index of v2 when the keys left it; null: not known. */
  readonly v2Index: number | null;
  /** What the last switch has noted of the files of v2; empty: nothing. */
  readonly v2Digests: Uint8Array;
  /** The revision that the first way back since then has begun to copy; null: none has. */
  readonly backFrom: number | null;
  /** By their paths in the store: keys below `/1`, and below `/2` users, roles and the switch of authentication. */
  readonly nodes: ReadonlyMap<string, V3Node>;
}

/** What gateways and later moves need to know of a switch to v3. */
export interface SwitchOptions {
  /** What was written after the revision `since` gets indexes above this one. */
  readonly index: number;
  readonly since: number;
  /** v2 may have more than what has come. */
  readonly isListed?: boolean;
  /** The index of v2 itself; default: `index`. */
  readonly v2Index?: number;
  /** Kept for later moves, up to some hundred kilobytes; default: nothing. */
  readonly v2Digests?: Uint8Array;
}

/** How a difference is written. */
export interface WriteOptions {
  /** Nothing is changed after its end. */
  readonly move: Move;
  /** Told how many nodes are done, and the revision of the last ones. */
  readonly onWritten: (count: number, revision: number) => void;
}

const NAMED_MAX = 3;

/** Writes wait under each of them. */
const HOLDS_MAX = 3;

const TOPS: ReadonlySet<string> = new Set(["/", ...NAMESPACES, USERS_ROOT]);

/** The keys of one etcd 3. */
export class V3Keys implements AsyncDisposable {
  readonly #client: EtcdClient;
  readonly #layout: Layout;
  readonly #hasPrefix: boolean;
  readonly #leases: Leases;
  readonly #now: () => UnixNanos;

  /** Connects with the first call. */
  constructor(options: V3KeysOptions) {
    const { tls, now } = options;
    this.#client = new EtcdClient({ ...options, tls: () => tls, onEndpoint: () => {} });
    this.#layout = new Layout(options.prefix);
    this.#hasPrefix = options.prefix !== "";
    this.#leases = new Leases(this.#client, now);
    this.#now = now;
  }

  /** Reads everything, as it is now or was at a revision. @throws {GatewayError} E_ETCD */
  async read(revision?: number): Promise<V3Picture> {
    for (;;) {
      try {
        return await this.#readAt(revision);
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        if (!error.isCompacted || revision !== undefined) throw failure(error); // else it was just now: look again
      }
    }
  }

  /** Reads everything as it was at a revision; null: etcd has compacted that. @throws {GatewayError} E_ETCD */
  async readFormer(revision: number): Promise<V3Picture | null> {
    try {
      return await this.#readAt(revision);
    } catch (error) {
      if (error instanceof RpcError && error.isCompacted) return null;
      throw failure(error);
    }
  }

  /** Whether etcd's v3 API has authentication on. @throws {GatewayError} E_ETCD */
  async asksForUsers(): Promise<boolean> {
    try {
      return await this.#client.asksForUsers();
    } catch (error) {
      throw failure(error);
    }
  }

  /** Begins to move keys. @throws {GatewayError} E_MOVE when somebody else does; E_KUBERNETES without a prefix */
  async begin(): Promise<Move> {
    try {
      if (!this.#hasPrefix)
        await refuseKubernetes(this.#client, "and no gateway serves those: name the --prefix of yours");
      return await Move.begin(this.#client, this.#layout);
    } catch (error) {
      throw failure(error);
    }
  }

  /**
   * Makes all gateways hold requests, and then calls `work`, whose last step is the switch. If the hold ends before that, `work` is
   * called anew under another one, unless it `isOnce`.
   *
   * @throws {GatewayError} E_MOVE when a gateway does not hold requests, or the holds do not last; what `work` throws
   */
  async whileHeld<T>(
    move: Move,
    work: () => Promise<T>,
    { isOnce = false }: { readonly isOnce?: boolean } = {},
  ): Promise<T> {
    try {
      return await move.whileHeld(work, isOnce ? 1 : HOLDS_MAX);
    } catch (error) {
      throw failure(error);
    }
  }

  /**
   * Carries a difference out.
   *
   * @throws {GatewayError} E_ETCD, with the keys that etcd has not taken; E_MOVE
   * @throws {TypeError} for a node that is not below `/1` or `/2`, before anything is changed
   */
  async write({ gone, changed }: Difference, { move, onWritten }: WriteOptions): Promise<void> {
    checkPlaces(gone);
    checkPlaces(changed);
    let count = 0;
    const carryOut = async (
      parts: Iterable<readonly MovedNode[]>,
      changesOf: (node: MovedNode) => Promise<readonly Change[]>,
    ): Promise<void> => {
      for (const part of parts) {
        try {
          const changes = await Promise.all(part.map(changesOf));
          const revision = await this.#commit({ compares: move.stands, changes: changes.flat() });
          onWritten((count += part.length), revision);
        } catch (error) {
          throw failure(error, part);
        }
      }
    };
    await carryOut(removalPartsOf(gone), (node) => Promise.resolve(this.#removalOf(node)));
    await carryOut(partsOf(changed), (node) => this.#writingOf(node));
  }

  /**
   * Removes nodes whose files nobody has written since they were read.
   *
   * @throws {GatewayError} E_MOVE when somebody has, or the move has ended; E_ETCD. Those before are gone then
   */
  async remove(nodes: readonly V3Node[], { move, onWritten }: WriteOptions): Promise<void> {
    checkPlaces(nodes);
    let count = 0;
    for (const part of removalPartsOf(nodes)) {
      const files = part.filter(({ value }) => value !== null);
      const compares = [...move.stands, ...files.map((file) => this.#noNewer(file))];
      const changes = part.flatMap((node) => this.#removalOf(node));
      try {
        const revision = await this.#commit({ compares, changes });
        onWritten((count += part.length), revision);
      } catch (error) {
        throw failure(error, part);
      }
    }
  }

  /**
   * Lets gateways serve the v3 keys and ends the hold. Resolves with the revision of the switch.
   *
   * @throws {GatewayError} E_MOVE when that has ended before
   */
  async serveV3(
    move: Move,
    { index, since, isListed = false, v2Index = index, v2Digests = new Uint8Array() }: SwitchOptions,
  ): Promise<number> {
    const offset = Buffer.from(String(Math.max(0, index - since)));
    const { listed } = this.#layout;
    return this.#switch(
      move,
      [],
      [
        { key: this.#layout.offset, value: offset, lease: 0n },
        { key: this.#layout.v2Index, value: Buffer.from(String(v2Index)), lease: 0n },
        { key: this.#layout.v2Digests, value: v2Digests, lease: 0n },
        { key: this.#layout.wayBack, end: null, value: null },
        { key: this.#layout.serves, end: null, value: null },
        isListed
          ? { key: listed, value: new Uint8Array(), lease: 0n }
          : { key: listed, end: null, value: null },
      ],
    );
  }

  /**
   * Notes that the keys of `revision` are about to be written to v2: should that fail, the next try knows its traces there.
   *
   * @throws {GatewayError} E_MOVE when the move has ended; E_ETCD
   */
  async beginWayBack({ stands }: Move, revision: number): Promise<void> {
    const note = { key: this.#layout.wayBack, value: Buffer.from(String(revision)), lease: 0n };
    try {
      await this.#commit({ compares: stands, changes: [note] });
    } catch (error) {
      throw failure(error);
    }
  }

  /**
   * Lets gateways pass requests on to etcd's v2 API and ends the hold.
   *
   * @throws {GatewayError} E_MOVE when that has ended before, or keys were written after `revision`
   */
  async serveV2(move: Move, revision: number): Promise<void> {
    const ranges = [this.#layout.filesBelow(KEYS_ROOT), this.#layout.directoriesFrom(KEYS_ROOT)];
    const compares = ranges.map((range): Compare => ({
      ...range,
      target: "mod",
      result: "<",
      revision: revision + 1,
    }));
    await this.#switch(move, compares, [
      { key: this.#layout.serves, value: Buffer.from(SERVES_V2), lease: 0n },
    ]);
  }

  /** Ends the connection. */
  [Symbol.asyncDispose](): Promise<void> {
    this.#client.close();
    return Promise.resolve();
  }

  async #readAt(revision: number | undefined): Promise<V3Picture> {
    const move = await lastMove(this.#client, this.#layout, revision);
    const mark = { key: this.#layout.listed, end: null, countOnly: true, revision: move.revision };
    const isListed = (await this.#client.range(mark)).count > 0;
    const v2Index = await this.#numberAt(this.#layout.v2Index, move.revision);
    const v2Digests = (await this.#valueAt(this.#layout.v2Digests, move.revision)) ?? new Uint8Array();
    const backFrom = await this.#numberAt(this.#layout.wayBack, move.revision);
    const picture = await loadAt(this.#client, this.#layout, [this.#layout.all], move.revision);
    const { leased, offset, notices, unmarked } = picture;
    const store = new Store({ namespaces: NAMESPACES, now: this.#now });
    store.adopt(picture.image);
    const nodes = new Map<string, V3Node>();
    for (const { path, value, expiration, modifiedIndex } of store.walk("/")) {
      if (TOPS.has(path)) continue;
      const [isImplied, isLeased] = [unmarked.has(path), leased.has(path)];
      nodes.set(path, { path, value, expiration, isImplied, isLeased, revision: modifiedIndex - offset });
    }
    const { servesV2, gateways } = notices;
    const index = move.revision + offset;
    return {
      ...move,
      index,
      servesV2,
      gatewayCount: gateways.size,
      isListed,
      v2Index,
      v2Digests,
      backFrom,
      nodes,
    };
  }

  async #numberAt(key: Uint8Array, revision: number): Promise<number | null> {
    const value = await this.#valueAt(key, revision);
    return value === null ? null : Number(value.toString());
  }

  async #valueAt(key: Uint8Array, revision: number): Promise<Buffer | null> {
    return (await this.#client.range({ key, end: null, revision })).kvs[0]?.value ?? null;
  }

  /** That nobody has written a file since. It may have ended: of what is not there the revision is 0. */
  #noNewer({ path, revision }: V3Node): Compare {
    return { key: this.#layout.file(path), end: null, target: "mod", result: "<", revision: revision + 1 };
  }

  #removalOf({ path, value }: MovedNode): readonly Change[] {
    if (value === null) return [{ key: this.#layout.directory(path), end: null, value: null }];
    return [this.#layout.file(path), this.#layout.change(path)].map((key) => ({
      key,
      end: null,
      value: null,
    }));
  }

  async #writingOf({ path, value, expiration }: MovedNode): Promise<readonly Change[]> {
    const lease = expiration === null ? 0n : await this.#leases.grant(expiration);
    if (value === null)
      return [{ key: this.#layout.directory(path), value: directoryMark(lease), lease: 0n }];
    return [{ key: this.#layout.file(path), value: textToBytes(value), lease }];
  }

  async #switch({ stands }: Move, compares: readonly Compare[], changes: readonly Change[]): Promise<number> {
    const release = { key: this.#layout.hold, end: null, value: null };
    try {
      return await this.#commit({ compares: [...stands, ...compares], changes: [...changes, release] });
    } catch (error) {
      throw failure(error);
    }
  }

  /** Resolves with the revision of the changes. */
  async #commit(request: TxnRequest): Promise<number> {
    const { succeeded, header } = await this.#client.txn(request);
    if (succeeded) return header.revision;
    throw new GatewayError(
      "E_MOVE",
      "nothing was switched: other software has written v3 keys meanwhile, or it has taken too long; try again",
    );
  }
}

/** In the words of who moves keys. */
function failure(error: unknown, nodes: readonly MovedNode[] = []): unknown {
  if (!(error instanceof RpcError)) return error;
  const names = nodes.slice(0, NAMED_MAX).map(({ path }) => path.slice(KEYS_ROOT.length));
  const others = nodes.length > NAMED_MAX ? `, and ${nodes.length - NAMED_MAX} more` : "";
  const where = names.length === 0 ? "" : ` (${names.join(", ")}${others})`;
  return new GatewayError("E_ETCD", `${reasonOf(error)}${where}`, { cause: error });
}

function checkPlaces(nodes: readonly MovedNode[]): void {
  const stray = nodes.find(({ path }) => !hasPlace(path));
  if (stray !== undefined)
    throw new TypeError(`${stray.path} is no path of the store: keys are below ${KEYS_ROOT}`);
}
