// Finds a source of history in a running cluster. It tries each member's change log, and then each member's snapshots
// and WAL, which only root may read.

import { setTimeout } from "node:timers/promises";
import { ClientError, EtcdError, EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { StoreDataError } from "@kv/store";
import { WalError } from "@kv/wal";
import type { Call } from "../../cli/command.ts";
import type { Session } from "../../connection/session.ts";
import { bareMessage, withDeniedDirectory } from "../../errors/format-error.ts";
import { failure } from "../../errors/kvctl-error.ts";
import { onOneLine } from "../../io/escape.ts";
import { historyFromWal, stateFromWal } from "./from-files.ts";
import { historyFromLog, readHead, stateFromLog } from "./from-log.ts";
import type { MemberLog } from "./from-log.ts";
import { openMemberFiles } from "./member-files.ts";
import type { Moment } from "../moment.ts";
import { OutOfReach } from "../past.ts";
import type { HistoryVisitor, PastState, Subtree } from "../past.ts";
import { readPresent, readRoot } from "../present.ts";
import type { Root } from "../present.ts";
import type { Timeline } from "./timeline.ts";

/** How long after the first member the others may report the reach of their logs, and still be sorted by it. */
const PROBE_GRACE_MS = 250;
const LAST = Number.MAX_SAFE_INTEGER;

/** Receives one source's history, and decides whether it needs another. */
export interface Collector extends HistoryVisitor {
  /** Runs after the last revision, and before `shortfall`. */
  readonly finish?: () => Promise<void>;
  /** Returns what the history lacks, or null if it suffices. */
  readonly shortfall: () => string | null;
}

/** The kinds of source, from the least to the most complete. */
export type SourceKind = "log" | "files";

/** A reader's result, undefined to try the next source, or null to skip the other sources of its kind. */
type Outcome<T> = Promise<T | null | undefined>;

interface Readers<T> {
  readonly log: (log: MemberLog) => Outcome<T>;
  readonly files: (timeline: Timeline) => Outcome<T>;
}

type OpenLog = MemberLog & { readonly startIndex: number };

/** The sources of one subtree. */
export class ClusterSources implements AsyncDisposable {
  readonly session: Session;
  readonly root: Root;
  readonly offersFiles: boolean;
  /** Whether the feature level is 2 or higher, where a key can move to `~value`. */
  readonly hasMoves: boolean;
  /** Whether a change log names hidden keys, as it does on request for root. */
  namesHidden = false;
  /** The patterns of the keys that the user may read and write, once a filtered change log has been opened. */
  writable: readonly string[] = ["*"];
  /** How far the cluster's clock is ahead of this machine's, once a change log has been opened. */
  clockOffsetMs = 0;
  readonly #call: Call;
  readonly #subtree: Subtree;
  readonly #isMember: boolean;
  /** Why the most complete source so far did not suffice. */
  #reason: string | null = null;
  /** The first error of a member that could not be read. */
  #outage: unknown = null;
  #files: "untried" | "read" | "denied" = "untried";

  private constructor(
    call: Call,
    session: Session,
    subtree: Subtree,
    root: Root,
    { features, level }: { readonly features: readonly string[]; readonly level: number },
  ) {
    this.#call = call;
    this.session = session;
    this.#subtree = subtree;
    this.root = root;
    this.#isMember = features.includes("level");
    this.hasMoves = level >= 2;
    this.offersFiles = features.includes("files");
  }

  /** @throws {KvctlError} if the server has no history */
  static async open(call: Call, subtree: Subtree): Promise<ClusterSources> {
    const session = await call.connect({ lists: true });
    try {
      const { features, level } = await session.client.features({ signal: session.signal });
      if (!features.includes("watch") || !features.includes("list"))
        throw failure(
          "this server does not offer its history; on a member, run kvctl history or kvctl rollback with --data-dir",
        );
      // A filtered history needs no permission for its root.
      const root =
        subtree.isFiltered === true
          ? { key: subtree.root, index: 0, node: null }
          : await readRoot(session, subtree.root).catch((error: unknown) => {
              throw explainDenial(error, subtree.root, level >= 2);
            });
      return new ClusterSources(call, session, subtree, root, { features, level });
    } catch (error) {
      await session[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** How this user can reach further back in this cluster, or null if every source has been tried. */
  get advice(): string | null {
    if (this.#files === "read" || !this.#isMember) return null;
    if (this.#files === "denied")
      return "run the command as root, which can read the members' snapshots and WALs";
    return "on a member, run kvctl history or kvctl rollback with --data-dir";
  }

  /** Returns the error for a history that does not suffice. `lastResort` applies if a member's files were read too. */
  failure(reason: string, lastResort: string): Error {
    const advice = this.advice ?? (this.#isMember ? lastResort : null);
    return failure(advice === null ? reason : `${reason}; ${advice}`);
  }

  /** @throws {KvctlError} if no source determines the state */
  async readState(moment: Moment): Promise<PastState> {
    const { session, root } = this;
    if ("index" in moment && moment.index > root.index)
      throw failure(`index ${moment.index} is ahead of the cluster, which is at ${root.index}`);
    const present = await readPresent(session, root);
    let withoutHidden: PastState | undefined;
    const onClusterClock = (): Moment =>
      "isAge" in moment ? { unixMs: moment.unixMs + this.clockOffsetMs } : moment;
    const state = await this.#search<PastState>({
      log: async (log) => {
        const past = await stateFromLog(log, present, onClusterClock());
        if (past.hasHidden) return past;
        withoutHidden = past;
        return null; // the files have all hidden keys
      },
      files: async (timeline) => ({
        ...(await stateFromWal(timeline, this.#subtree, onClusterClock())),
        clusterId: null,
      }),
    });
    if (state !== undefined) return state;
    if (withoutHidden !== undefined) return withoutHidden;
    const backup = this.#isMember ? "pass --backup FILE without --at or --to to use a backup's state" : null;
    const advice = ["index" in moment ? null : "choose an index from kvctl history", this.advice ?? backup];
    throw this.#exhausted(advice.filter((text) => text !== null).join(", or ") || null);
  }

  /**
   * Passes the history of one source after another to a new collector, until one suffices. Returns all collectors.
   *
   * @throws {KvctlError} if no source could be read
   */
  async collect<T extends Collector>(create: (kind: SourceKind) => T): Promise<T[]> {
    const collectors: T[] = [];
    const visit = async (kind: SourceKind, read: (visitor: T) => Promise<void>): Outcome<true> => {
      const collector = create(kind);
      await read(collector);
      await collector.finish?.();
      collectors.push(collector);
      this.#reason = collector.shortfall();
      return this.#reason === null || undefined;
    };
    await this.#search({
      log: (log) => visit("log", (visitor) => historyFromLog(log, visitor)),
      files: async (timeline) => {
        const openedAtMs = Date.now() + this.clockOffsetMs;
        let hasGap = false;
        // Each pass replays twice as many snapshots' entries, so that a recent change needs only recent files.
        for (let count = 1; count < 2 * timeline.bases.length; count *= 2) {
          const recent = { ...timeline, bases: timeline.bases.slice(-count) };
          const suffices = await visit("files", async (visitor) => {
            hasGap = await historyFromWal(recent, this.#subtree, visitor, openedAtMs);
          });
          if (suffices === true || hasGap) return suffices;
        }
        return null; // the other members' files are shorter
      },
    });
    if (collectors.length > 0) return collectors;
    throw this.#exhausted(null);
  }

  [Symbol.asyncDispose](): PromiseLike<void> {
    return this.session[Symbol.asyncDispose]();
  }

  /** Reads one source after another, change logs before files, and returns the first result. */
  async #search<T>(readers: Readers<T>): Promise<T | undefined> {
    for (const kind of ["log", "files"] as const)
      for await (const read of this.#sources(kind, readers)) {
        const result = await this.#try(read);
        if (result === null) break;
        if (result !== undefined) return result;
      }
    return undefined;
  }

  async *#sources<T>(kind: SourceKind, readers: Readers<T>): AsyncGenerator<() => Outcome<T>> {
    if (kind === "log") for await (const log of this.#logs()) yield () => readers.log(log);
    else for await (const timeline of this.#timelines()) yield () => readers.files(timeline);
  }

  /** Yields the members' change logs, longest first. */
  #logs(): AsyncGenerator<MemberLog, void, void> {
    const { session, root } = this;
    const { isFiltered = false, onlyCompares = false } = this.#subtree;
    // On a gateway, a directory vanishes with its last key, without an event.
    const isRecursive = root.node?.dir ?? (isFiltered || !this.#isMember);
    const offsets: number[] = [];
    const open = async (endpoint: string): Promise<OpenLog> => {
      const log = { session, endpoint, root, isRecursive, isFiltered, onlyCompares };
      const sentAtMs = Date.now();
      const { startIndex, hidden, writable, time } = await readHead(log);
      this.writable = writable ?? this.writable;
      this.namesHidden = hidden;
      // The member has read its clock while the request was in flight.
      const memberMs = time === null ? sentAtMs : Date.parse(time);
      offsets.push(Math.max(memberMs - Date.now(), Math.min(0, memberMs - sentAtMs)));
      // One member's clock may be wrong too, so prefer the median, and then the smaller correction.
      const sorted = offsets.toSorted((a, b) => a - b);
      const [low, high] = [sorted[(sorted.length - 1) >> 1]!, sorted[sorted.length >> 1]!];
      this.clockOffsetMs = Math.abs(low) < Math.abs(high) ? low : high;
      return { ...log, startIndex };
    };
    return this.#probe(open, ({ startIndex }) => startIndex);
  }

  /** Yields the members' files, longest first. */
  async *#timelines(): AsyncGenerator<Timeline, void, void> {
    if (!this.#isMember) return;
    const open = (endpoint: string): Promise<(Timeline & AsyncDisposable) | undefined> =>
      openMemberFiles(this.session, endpoint, this.#call.printer).catch((error: unknown) => {
        if (!isCode(error, EtcdErrorCode.Unauthorized)) throw error;
        this.#files = "denied";
        return undefined;
      });
    for await (await using timeline of this.#probe(open, ({ bases }) => bases[0]?.position.index ?? LAST)) {
      this.#files = "read";
      yield timeline;
    }
  }

  /** Opens a source on all members concurrently, and yields them by where they start. A late member comes last. */
  async *#probe<T>(
    open: (endpoint: string) => Promise<T | undefined>,
    startOf: (source: T) => number,
  ): AsyncGenerator<T, void, void> {
    const probes = this.session.client.endpoints.map((endpoint) => ({ start: LAST, opened: open(endpoint) }));
    const all = probes.map(async (probe) => {
      const source = await probe.opened;
      if (source !== undefined) probe.start = startOf(source);
    });
    const grace = Promise.any(all).then(
      () => delay(PROBE_GRACE_MS),
      () => undefined,
    );
    await Promise.race([Promise.allSettled(all), grace]);
    const { timeoutMs } = this.#call.globals;
    for (const { opened } of probes.toSorted((a, b) => a.start - b.start)) {
      const source = await this.#try(() =>
        timeoutMs === 0 ? opened : Promise.race([opened, delay(timeoutMs)]),
      );
      if (source !== undefined) yield source;
    }
  }

  /** Returns undefined if the source is missing, unreachable or insufficient. */
  async #try<T>(read: () => Promise<T>): Promise<T | undefined> {
    try {
      return await read();
    } catch (error) {
      if (isCode(error, EtcdErrorCode.Unauthorized)) throw explainDenial(error, this.root.key, this.hasMoves);
      if (error instanceof OutOfReach) this.#reason = error.reason;
      else if (error instanceof WalError || error instanceof StoreDataError) this.#reason = error.message;
      else if (isMissingRoute(error)) this.#reason ??= "the server or a proxy does not offer the history";
      else if (error instanceof ClientError || error instanceof EtcdError) this.#outage ??= error;
      else throw error;
      return undefined;
    }
  }

  #exhausted(advice: string | null): unknown {
    if (this.#reason === null) return this.#outage ?? failure("no member sent its history in time");
    if (this.#outage !== null)
      this.#call.printer.warn(`a member could not be read: ${bareMessage(this.#outage)}`);
    return failure(advice === null ? this.#reason : `${this.#reason}; ${advice}`);
  }
}

/** A gateway has no files, and responds with error 605. A proxy that blocks a route responds with a page of its own. */
function isMissingRoute(error: unknown): boolean {
  if (error instanceof ClientError) return error.code === "E_BAD_RESPONSE";
  if (!(error instanceof EtcdError)) return false;
  return error.errorCode === EtcdErrorCode.NotImplemented || (error.errorCode === null && error.status < 500);
}

function delay(delayMs: number): Promise<undefined> {
  return setTimeout(delayMs, undefined, { ref: false });
}

/** Adds the missing permission to a denial. Key ranges permit a v3 delete, but not reading its history. */
function explainDenial(error: unknown, root: string, hasV3: boolean): unknown {
  const suffix = hasV3 ? ", such as root. Grants from etcdctl apply only to the v3 API" : "";
  return withDeniedDirectory(error, `${onOneLine(root)}/`, "read", suffix);
}
