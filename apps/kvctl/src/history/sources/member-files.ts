// Presents the snapshots and WAL segments that a member serves over the API as a timeline. A file is downloaded when
// it is first read, into a temporary file without a name, so that no secret outlives the process.

import { randomUUID } from "node:crypto";
import { open, unlink, type FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { formatSize } from "@kv/shared/size";
import { ClientError, EtcdError } from "@kv/client";
import { isTimeout } from "@kv/client/internal";
import { messageOf } from "@kv/shared/error-message";
import type { FileSystem } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import * as z from "zod/mini";
import { parse } from "../../cluster/responses.ts";
import type { Session } from "../../connection/session.ts";
import { bareMessage, isConnectionFailure } from "../../errors/format-error.ts";
import { KvctlError } from "../../errors/kvctl-error.ts";
import type { Printer } from "../../io/print.ts";
import { Progress } from "../../io/progress.ts";
import { OutOfReach } from "../past.ts";
import { baseAt, EMPTY_BASE, positionOf, rebuild, replayNotes } from "./timeline.ts";
import type { Base, Timeline } from "./timeline.ts";

const files = z.array(
  z.object({
    name: z.string().check(z.regex(/^[\da-f]{16}-[\da-f]{16}\.(snap|wal)$/)),
    sizeBytes: z.number(),
  }),
);
const listingSchema = z.object({ member: z.string(), commit: z.number(), snapshots: files, segments: files });
type Listing = z.infer<typeof listingSchema>;

const NO_SUCH_FILE = 100;
const OTHER_MEMBER = 101;
/** A load balancer that picks one of seven members at random misses the right one this often once in 20,000 times. */
const MISROUTED_MAX = 64;
/** A purge interrupts a download, and only the next request shows that the file is gone. */
const INTERRUPTED_MAX = 1;
/** Matches the time for which the client waits for the next chunk. */
const STALL_TIMEOUT_MS = 60_000;

/**
 * Lists the files of the member at `endpoint`. A replay reaches every change that was committed before this call.
 *
 * @throws the client's error if the member does not serve its files
 */
export async function openMemberFiles(
  session: Session,
  endpoint: string,
  printer: Printer,
): Promise<Timeline & AsyncDisposable> {
  const options = { endpoint, signal: session.downloadSignal };
  const listing = parse(listingSchema, await session.client.request("GET", "/kv/files", options));
  const downloads = new Downloads(session, endpoint, listing, printer);
  const segments = listing.segments.map(({ name }) => name);
  const firstIndex = segments[0] === undefined ? Infinity : positionOf(segments[0]).index;
  const bases: Base[] = firstIndex === 0 ? [EMPTY_BASE] : [];
  const fileSystem = downloads.directoryOf(segments);
  const note = replayNotes(printer, listing.commit);
  const onProgress = (raftIndex: number): void => {
    session.extendDeadline();
    note(raftIndex);
  };
  const timeline = { walDir: "", fileSystem, commit: listing.commit, bases, onProgress };
  for (const { name } of listing.snapshots) {
    const position = positionOf(name);
    if (position.index < firstIndex) continue;
    const older = bases.at(-1);
    const load: Base["load"] = async () =>
      (await readSnapshot(downloads, name))?.load() ?? rebuild(timeline, older, position.index);
    bases.push({ position, load });
  }
  return { ...timeline, [Symbol.asyncDispose]: () => downloads.close() };
}

/** Returns null if the snapshot is corrupt or has been purged. */
async function readSnapshot(downloads: Downloads, name: string): Promise<Base | null> {
  if ((await downloads.get(name)) === null) return null;
  const snapshotter = new Snapshotter("", { fileSystem: downloads.directoryOf([name]) });
  const snapshot = await snapshotter.load({ readOnly: true, lazySnapshot: true });
  if (snapshot === null) return null;
  const source = snapshot.source ?? snapshotter.source(snapshot.meta, snapshot.data?.length ?? 0);
  return baseAt(snapshot.meta, () => source.read());
}

/** Downloads each file at most once. */
class Downloads {
  readonly #session: Session;
  readonly #endpoint: string;
  readonly #member: string;
  readonly #printer: Printer;
  readonly #sizes: ReadonlyMap<string, number>;
  readonly #copies = new Map<string, Promise<FileHandle | null>>();
  readonly #handles: FileHandle[] = [];

  constructor(session: Session, endpoint: string, listing: Listing, printer: Printer) {
    this.#session = session;
    this.#endpoint = endpoint;
    this.#member = listing.member;
    this.#printer = printer;
    this.#sizes = new Map([...listing.snapshots, ...listing.segments].map((f) => [f.name, f.sizeBytes]));
  }

  /** Returns the copy of a file, or null if the member has purged it. @throws {KvctlError} */
  get(name: string): Promise<FileHandle | null> {
    const copy = this.#copies.get(name) ?? this.#download(name);
    this.#copies.set(name, copy);
    return copy;
  }

  /** Returns a read-only file system in which every directory holds the named files. */
  directoryOf(names: readonly string[]): FileSystem {
    return {
      list: () => Promise.resolve([...names]),
      status: (path) => {
        const sizeBytes = this.#sizes.get(basename(path))!;
        return Promise.resolve({ isDirectory: false, sizeBytes, deviceId: 0n, inode: 0n });
      },
      open: async (path) => {
        const copy = await this.get(basename(path));
        if (copy === null) throw new OutOfReach(`${this.#endpoint} has just purged ${basename(path)}`);
        return {
          read: async (target, position) => (await copy.read(target, 0, target.length, position)).bytesRead,
          close: () => Promise.resolve(),
          write: readOnly,
          writeSync: readOnly,
          truncate: readOnly,
          datasync: readOnly,
          datasyncSync: readOnly,
        };
      },
      makeDirectory: readOnly,
      rename: readOnly,
      remove: readOnly,
      syncDirectory: readOnly,
    };
  }

  async close(): Promise<void> {
    await Promise.all(this.#handles.splice(0).map((handle) => handle.close()));
  }

  async #download(name: string): Promise<FileHandle | null> {
    for (let [misrouted, interrupted] = [0, 0]; ;) {
      try {
        return await this.#copy(name);
      } catch (cause) {
        const code = cause instanceof EtcdError ? cause.errorCode : null;
        if (code === NO_SUCH_FILE) return null;
        if (code === OTHER_MEMBER && misrouted++ < MISROUTED_MAX) continue;
        const isStalled = cause instanceof ClientError && isTimeout(cause);
        if (isConnectionFailure(cause) && !isStalled && interrupted++ < INTERRUPTED_MAX) continue;
        if (cause instanceof Error && "syscall" in cause) {
          const message = `cannot store ${name} in ${tmpdir()}: ${messageOf(cause)}; set TMPDIR to another directory`;
          throw new KvctlError("E_FILE", message, { cause });
        }
        const reason =
          code === OTHER_MEMBER
            ? "it reaches different members; pass one member's URL as --endpoints, with --no-sync"
            : describe(cause);
        throw new OutOfReach(`cannot download ${name} from ${this.#endpoint}: ${reason}`, "", cause);
      }
    }
  }

  async #copy(name: string): Promise<FileHandle> {
    using progress = new Progress(this.#printer);
    const { client, downloadSignal: signal } = this.#session;
    const options = { endpoint: this.#endpoint, signal, timeoutMs: STALL_TIMEOUT_MS };
    const sizeBytes = this.#sizes.get(name)!;
    let copy: FileHandle | undefined;
    let copiedBytes = 0;
    for await (const chunk of client.download(`/kv/files/${name}?member=${this.#member}`, options)) {
      copy ??= await this.#createFile();
      await copy.appendFile(chunk);
      copiedBytes += chunk.length;
      this.#session.extendDeadline();
      progress.show(`downloading ${name}: ${formatSize(copiedBytes)} of ${formatSize(sizeBytes)}`);
    }
    // A proxy that speaks HTTP/1.0 to the member cannot tell an aborted response from a complete one.
    if (copiedBytes < sizeBytes)
      throw new ClientError("E_CONNECTION", `received only ${copiedBytes} of ${sizeBytes} bytes`);
    return copy ?? (await this.#createFile());
  }

  async #createFile(): Promise<FileHandle> {
    const path = join(tmpdir(), `kvctl-${randomUUID()}`);
    const handle = await open(path, "wx+", 0o600);
    this.#handles.push(handle);
    await unlink(path);
    return handle;
  }
}

function describe(error: unknown): string {
  return error instanceof ClientError ? error.message : bareMessage(error);
}

function readOnly(): never {
  throw new Error("a member's files are read-only");
}
