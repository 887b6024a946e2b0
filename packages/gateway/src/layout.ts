// Maps v2 data to etcd 3 keys. A file is stored under its own path with its exact value, so that v3 clients
// can use it. Everything else lives under `.kvd/`. Because `.`, `/` and `0` are adjacent in ASCII, one range
// covers all keys.
//
//   /a/b              the file /a/b
//   .kvd/d/a/         marker of the directory /a, with a lease ID if it has a TTL
//   .kvd/c/a/b        the last swap or update of /a/b, and its create revision
//   .kvd/op           the last operation that the changed keys alone do not identify
//   .kvd/post/a       written by every POST to /a
//   .kvd/2/users/x    v2 users and roles; .kvd/2d/ and .kvd/2c/ have their markers and changes
//   .kvd/gateways/ID  registry entry of a running gateway
//   .kvd/barrier      written so that the watch reports a revision
//   .kvd/abort/N      never exists; updating it aborts a large transaction
//   .kvd/offset       added to a revision to get the v2 index
//   .kvd/serves       "v2" if gateways proxy to etcd's v2 API
//   .kvd/move         the migration lock
//   .kvd/hold         makes gateways hold requests during a cutover
//   .kvd/listed       present if the keys were migrated from a listing
//   .kvd/v2-index     the v2 index at the switch
//   .kvd/v2-digests   four-byte digests of up to 100,000 v2 files at the switch, which reveal later v2 writes
//   .kvd/way-back     the revision at which the first rollback attempt began

import { bytesToText, EtcdError, textToBytes } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import type { KeyRange } from "./etcd/messages.ts";

/** The store's root for client keys. Users and roles are under `/2`. */
export const KEYS_ROOT = "/1";
export const NAMESPACES: readonly string[] = [KEYS_ROOT];
export const USERS_ROOT = "/2";

/** The meaning of an etcd key. `path` is a store path. */
export type ParsedKey =
  | { readonly kind: "file" | "directory" | "change"; readonly path: string }
  | { readonly kind: "gateway"; readonly id: string }
  | { readonly kind: "operation" | "offset" | "serves" | "hold" | "nameless" | "other" };

interface Space {
  readonly root: string;
  readonly files: string;
  readonly directories: string;
  readonly changes: string;
  readonly orders: string;
}

const OWN = ".kvd/";
const GATEWAYS = `${OWN}gateways/`;

const KEYS: Space = {
  root: KEYS_ROOT,
  files: "",
  directories: ".kvd/d",
  changes: ".kvd/c",
  orders: ".kvd/post",
};
const USERS: Space = {
  root: USERS_ROOT,
  files: ".kvd/2",
  directories: ".kvd/2d",
  changes: ".kvd/2c",
  orders: ".kvd/2post",
};

/** Longer prefixes come first, so that `.kvd/2d/` is not mistaken for `.kvd/2`. */
const OWN_KINDS = [USERS, KEYS].flatMap((space) => [
  { start: `${space.directories}/`, kind: "directory", space } as const,
  { start: `${space.changes}/`, kind: "change", space } as const,
]);

const SINGLE_KEYS: ReadonlyMap<string, ParsedKey> = new Map([
  [`${OWN}op`, { kind: "operation" }],
  [`${OWN}offset`, { kind: "offset" }],
  [`${OWN}serves`, { kind: "serves" }],
  [`${OWN}hold`, { kind: "hold" }],
]);

/** Builds and parses the etcd keys for one prefix. */
export class Layout {
  /** The range that covers all of the gateway's keys. */
  readonly all: KeyRange;
  readonly operation: Uint8Array;
  readonly offset: Uint8Array;
  readonly serves: Uint8Array;
  readonly hold: Uint8Array;
  readonly barrier: Uint8Array;
  /** The prefix of keys that never exist. @internal */
  readonly abort: Uint8Array;
  readonly migration: Uint8Array;
  readonly listed: Uint8Array;
  readonly v2Index: Uint8Array;
  readonly v2Digests: Uint8Array;
  readonly rollback: Uint8Array;
  /** The registry entries of the running gateways. */
  readonly gateways: KeyRange;
  readonly #prefix: string;

  constructor(prefix: string) {
    this.#prefix = prefix;
    this.all = { key: textToBytes(`${prefix}${OWN}`), end: textToBytes(`${prefix}0`) };
    this.operation = textToBytes(`${prefix}${OWN}op`);
    this.offset = textToBytes(`${prefix}${OWN}offset`);
    this.serves = textToBytes(`${prefix}${OWN}serves`);
    this.hold = textToBytes(`${prefix}${OWN}hold`);
    this.barrier = textToBytes(`${prefix}${OWN}barrier`);
    this.abort = textToBytes(`${prefix}${OWN}abort/`);
    this.migration = textToBytes(`${prefix}${OWN}move`);
    this.listed = textToBytes(`${prefix}${OWN}listed`);
    this.v2Index = textToBytes(`${prefix}${OWN}v2-index`);
    this.v2Digests = textToBytes(`${prefix}${OWN}v2-digests`);
    this.rollback = textToBytes(`${prefix}${OWN}way-back`);
    this.gateways = below(`${prefix}${GATEWAYS.slice(0, -1)}`);
  }

  gateway(id: string): Uint8Array {
    return textToBytes(`${this.#prefix}${GATEWAYS}${id}`);
  }

  file(path: string): Uint8Array {
    return textToBytes(this.#name("files", path));
  }

  /** Returns the key of a directory's marker. */
  directory(path: string): Uint8Array {
    return textToBytes(`${this.#name("directories", path)}/`);
  }

  /** Returns the key that records a file's last operation, unless that was a plain set. */
  change(path: string): Uint8Array {
    return textToBytes(this.#name("changes", path));
  }

  /** Returns the key that every POST to a directory writes. Mirrors ignore it. */
  order(directory: string): Uint8Array {
    return textToBytes(this.#name("orders", directory));
  }

  /** Returns the range of the `order` keys of all subdirectories. */
  ordersBelow(path: string): KeyRange {
    return below(this.#name("orders", path));
  }

  /** Returns the range of all files below a directory. */
  filesBelow(path: string): KeyRange {
    return below(this.#name("files", path));
  }

  /**
   * Returns the range of the markers of a directory and its subdirectories. `isStrict` excludes the
   * directory's own.
   */
  directoriesFrom(path: string, { isStrict = false }: { readonly isStrict?: boolean } = {}): KeyRange {
    const { key, end } = below(this.#name("directories", path));
    return { key: isStrict ? Buffer.concat([key, Buffer.alloc(1)]) : key, end };
  }

  /** Returns the range of the change records below a directory. */
  changesBelow(path: string): KeyRange {
    return below(this.#name("changes", path));
  }

  /** Classifies a key in the range `all`. */
  parseKey(key: Uint8Array): ParsedKey {
    const name = bytesToText(key).slice(this.#prefix.length);
    if (name.startsWith("/")) return fileAt(`${KEYS.root}${name}`);
    const single = SINGLE_KEYS.get(name);
    if (single !== undefined) return single;
    for (const { start, kind, space } of OWN_KINDS) {
      if (!name.startsWith(start)) continue;
      const rest = name.slice(start.length - 1);
      const path = space.root + (kind === "directory" ? rest.slice(0, -1) : rest);
      return isClean(path) ? { kind, path } : { kind: "other" };
    }
    if (name.startsWith(`${USERS.files}/`)) return fileAt(USERS.root + name.slice(USERS.files.length));
    if (name.startsWith(GATEWAYS)) return { kind: "gateway", id: name.slice(GATEWAYS.length) };
    return { kind: "other" };
  }

  #name(kind: Exclude<keyof Space, "root">, path: string): string {
    const space = spaceOf(path);
    return this.#prefix + space[kind] + path.slice(space.root.length);
  }
}

/**
 * Reports whether a clean path is in `/1` or `/2`. Any other path would map to another application's keys.
 */
export function isStorePath(path: string): boolean {
  const { root } = spaceOf(path);
  return path.startsWith(root) && (path.length === root.length || path[root.length] === "/");
}

function spaceOf(path: string): Space {
  return path === USERS.root || path.startsWith(`${USERS.root}/`) ? USERS : KEYS;
}

function below(name: string): KeyRange & { readonly end: Uint8Array } {
  return { key: textToBytes(`${name}/`), end: textToBytes(`${name}0`) };
}

function fileAt(path: string): ParsedKey {
  return isClean(path) ? { kind: "file", path } : { kind: "nameless" };
}

/** Reports whether a path is valid in v2, which allows no empty segments or trailing slash. */
function isClean(path: string): boolean {
  try {
    return cleanPath(path) === path;
  } catch (error) {
    if (error instanceof EtcdError) return false; // too deeply nested
    throw error;
  }
}
