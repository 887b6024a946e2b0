// A watch stream on each server. How revisions are batched into responses depends on timing, so the pair compares
// the events of each watch revision by revision, up to a progress notification.

import type { Call } from "./client.ts";
import type { Message } from "./messages.ts";
import type { ServerPair } from "./server-pair.ts";

const PROGRESS = { progress_request: {} };

/** etcd ignores a progress request while a watch is catching up. */
const ETCD_RETRY_MS = 25;

const isProgress = (response: Message) => response["watch_id"] === -1n && !response["created"];

export class WatchPair {
  /** The request of each active watch. */
  readonly watches = new Map<bigint, Message>();
  readonly #pair: ServerPair;
  readonly #calls: [etcd: Call, kvd: Call];
  /** Each server's responses that are not compared yet. */
  readonly #unchecked: [Message[], Message[]] = [[], []];

  private constructor(pair: ServerPair, first: Message) {
    this.#pair = pair;
    this.#calls = pair.open("Watch", { create_request: first }, "gRPC");
  }

  /** The first watch is never canceled, because etcd reports no progress on a stream without watches. */
  static async open(pair: ServerPair, first: Message): Promise<WatchPair> {
    const stream = new WatchPair(pair, first);
    await stream.#control(first, "created");
    return stream;
  }

  async create(request: Message): Promise<void> {
    this.#send({ create_request: request });
    const response = await this.#control(request, "created");
    if (!response["canceled"]) this.watches.set(response["watch_id"] ?? 0n, request);
  }

  /** Canceling an unknown ID gets no response. */
  async cancel(id: bigint): Promise<void> {
    await this.settle();
    await this.#cancel(id);
    this.#compareEvents();
    this.watches.delete(id);
  }

  /** Compares all events so far. kvd gets one progress request, and no event may follow its response. */
  async settle(): Promise<void> {
    // Like later releases of etcd, kvd reports no progress while a watch starts in the future.
    for (const [id, request] of this.watches) {
      if ((request["start_revision"] ?? 0) <= this.#pair.revision + 1) continue;
      await this.#cancel(id);
      this.watches.delete(id);
    }
    this.#send(PROGRESS);
    const progress = await Promise.all([this.#etcdProgress(), this.#readUntil(1, isProgress)]);
    this.#pair.check("Watch", PROGRESS, progress);
    this.#compareEvents();
  }

  async #cancel(id: bigint): Promise<void> {
    this.#send({ cancel_request: { watch_id: id } });
    if (this.watches.has(id)) await this.#control({ watch_id: id }, "canceled");
  }

  #compareEvents(): void {
    const pair = this.#pair;
    const expected = eventsByWatch(this.#unchecked[0].splice(0), this.watches);
    const actual = eventsByWatch(
      this.#unchecked[1].splice(0).map((response) => pair.fromKvd("Watch", response)),
      this.watches,
    );
    for (const id of new Set([...expected.keys(), ...actual.keys()])) {
      const [left = [], right = []] = [expected.get(id), actual.get(id)];
      for (let at = 0; at < Math.max(left.length, right.length); at++)
        pair.expectEqual(right[at], left[at], { id, watch: this.watches.get(id) });
      pair.note("watch events", left.flat().length);
    }
  }

  async close(): Promise<void> {
    await this.settle();
    for (const call of this.#calls) call.cancel();
  }

  #send(request: Message): void {
    this.#pair.count("Watch", "gRPC");
    this.#calls[0].send(request);
    this.#calls[1].send(this.#pair.toKvd("Watch", request));
  }

  async #control(request: Message, flag: string): Promise<Message> {
    const responses = [0, 1].map((side) => this.#readUntil(side, (response) => response[flag]));
    return this.#pair.check("Watch", request, await Promise.all(responses));
  }

  async #readUntil(side: number, isWanted: (response: Message) => boolean): Promise<Message> {
    for (;;) {
      const response = await this.#calls[side]!.next();
      if (isWanted(response) || "status" in response) return response;
      if (side === 1 || !isProgress(response)) this.#unchecked[side]!.push(response);
    }
  }

  /** Skips late responses to the repeated requests of an earlier call. */
  async #etcdProgress(): Promise<Message> {
    const [call] = this.#calls;
    const isCurrent = ({ header }: Message) => header.revision === this.#pair.revision;
    for (let repeats = 0; repeats < 1_000;) {
      const response = await call.poll(ETCD_RETRY_MS);
      if (response === null) {
        repeats++;
        call.send(PROGRESS);
      } else if ("status" in response || (isProgress(response) && isCurrent(response))) return response;
      else if (!isProgress(response)) this.#unchecked[0].push(response);
    }
    throw new Error("etcd reports no progress");
  }
}

/**
 * Returns each watch's events, grouped by revision. A revision that is split without `fragment` gives two groups, and
 * an unexpected response is a group too. A periodic progress notification is valid if it overtakes no event.
 */
function eventsByWatch(responses: Message[], watches: Map<bigint, Message>): Map<bigint, Message[][]> {
  const groupsOf = new Map<bigint, Message[][]>();
  const notified = new Map<bigint, number>();
  let open: Message[] | undefined;
  for (const response of responses) {
    const { watch_id: id = 0n, events = [], header, fragment, canceled } = response;
    const groups = groupsOf.get(id) ?? [];
    groupsOf.set(id, groups);
    if (events.length === 0 && !canceled && watches.get(id)?.["progress_notify"])
      notified.set(id, header.revision);
    else if (events.length === 0) groups.push([response]);
    for (const event of events) {
      const revision = event.kv.mod_revision;
      if (revision > header.revision || revision <= (notified.get(id) ?? 0)) groups.push([response]);
      if (open === undefined || open[0]!["kv"].mod_revision !== revision) groups.push((open = []));
      open.push(event);
    }
    if (!fragment) open = undefined;
  }
  return groupsOf;
}
