// An etcd and a kvd that get the same requests. Callers use etcd's revisions, and the pair translates them for kvd.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { inspect, isDeepStrictEqual } from "node:util";
import { expect } from "vitest";
import { initialCluster, type Member } from "../../../../../testing/harness/member.ts";
import { until } from "../../../../../testing/harness/until.ts";
import { Client, type Call, type Transport } from "./client.ts";
import { mapScalars, METHODS, type Message, type Method } from "./messages.ts";
import { normalize } from "./normalize.ts";
import type { Dice } from "./requests.ts";

export const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

/** A run's history fits into kvd's limit, so only a restart from a snapshot shortens it. */
const KVD_FLAGS = ["--feature-level=3", "--snapshot-count=700", `--watch-history-bytes=${2 ** 28}`];

export class ServerPair {
  readonly etcd: Client;
  readonly kvd: Client;
  /** The kind of request that is being counted. */
  kind = "";
  requests = 0;
  /** How often each kind of request and outcome has occurred. */
  readonly counts = new Map<string, number>();
  /** kvd may have lost the changes up to this revision. */
  horizon = 0;
  readonly #members: readonly [etcd: Member, kvd: Member];
  readonly #dice: Dice;
  readonly #createdMs = performance.now();
  /** kvd's revision for each of etcd's. */
  readonly #revisions = [0];
  /** kvd's latest revision, which also grows without a change to a key. */
  #latest = 0;
  /** kvd's last snapshot, and a revision that the snapshot does not exceed. */
  #snapshot = { file: "", revision: 0 };

  constructor(members: readonly [Member, Member], dice: Dice) {
    this.#members = members;
    this.#dice = dice;
    this.etcd = new Client(members[0].clientUrl);
    this.kvd = new Client(members[1].clientUrl);
  }

  get revision(): number {
    return this.#revisions.length - 1;
  }

  get ageSeconds(): number {
    return (performance.now() - this.#createdMs) / 1_000;
  }

  async start(): Promise<void> {
    const [etcd, kvd] = this.#members;
    await Promise.all([
      etcd.start([...initialCluster([etcd]), "--unsafe-no-fsync", "--bcrypt-cost=4"]),
      kvd.start([...initialCluster([kvd]), ...KVD_FLAGS]),
    ]);
    await this.waitFor("Range", { key: "/" }, (response) => "header" in response);
  }

  async restart(signal: NodeJS.Signals): Promise<void> {
    this[Symbol.dispose]();
    await Promise.all([this.#members[0].process.kill("SIGTERM"), this.#members[1].process.kill(signal)]);
    this.noteSnapshot();
    this.horizon = this.#snapshot.revision;
    // Raising the feature level causes a snapshot of the empty store. The file's name ends with its raft index.
    const isEmpty = /(^|0{14}..\.snap)$/.test(this.#snapshot.file);
    this.note(isEmpty ? "restart from the WAL" : "restart from a snapshot");
    await this.start();
  }

  noteSnapshot(): void {
    const files = readdirSync(join(this.#members[1].dataDir, "member/snap"));
    const file =
      files
        .filter((name) => name.endsWith(".snap"))
        .toSorted()
        .at(-1) ?? "";
    if (file !== this.#snapshot.file) this.#snapshot = { file, revision: this.revision };
  }

  note(what: string, count = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + count);
  }

  count(method: Method, transport: Transport): void {
    this.requests++;
    this.note(`kind: ${this.kind}`);
    this.note(`method: ${method} as ${transport}`);
  }

  /** Sends a seventh of each method's requests as JSON. */
  transport(method: Method): Transport {
    const sent = (transport: Transport) => this.counts.get(`method: ${method} as ${transport}`) ?? 0;
    return sent("gRPC") > 6 * sent("JSON") ? "JSON" : "gRPC";
  }

  /** Sends a request to both servers, compares the responses and returns etcd's. */
  async call(method: Method, request: Message, transport = this.transport(method)): Promise<Message> {
    return this.check(method, request, await this.send(method, request, transport));
  }

  send(method: Method, request: Message, transport = this.transport(method)): Promise<Message[]> {
    this.count(method, transport);
    return Promise.all([
      this.etcd.call(method, request, transport),
      this.kvd.call(method, this.toKvd(method, request), transport),
    ]);
  }

  /** Starts a stream on both servers. */
  open(method: Method, request: Message, transport: Transport): [etcd: Call, kvd: Call] {
    this.count(method, transport);
    const calls: [Call, Call] = [this.etcd.open(method, transport), this.kvd.open(method, transport)];
    calls[0].send(request, method === "Observe");
    calls[1].send(this.toKvd(method, request), method === "Observe");
    return calls;
  }

  /** Compares the next response of two streams. */
  async next(method: Method, calls: Call[]): Promise<Message> {
    return this.check(method, {}, await Promise.all(calls.map((call) => call.next())));
  }

  /** Repeats a read until each server's response meets a condition, and compares those responses. */
  async waitFor(method: Method, request: Message, isDone: (response: Message) => boolean): Promise<Message> {
    const poll = (client: Client) =>
      until(`${method} ${inspect(request)}`, async () => {
        const response = await client.call(method, request);
        if (!isDone(response)) throw new Error(inspect(response));
        return response;
      });
    return this.check(method, request, await Promise.all([poll(this.etcd), poll(this.kvd)]));
  }

  check(method: Method, request: Message, [expected, actual]: Message[]): Message {
    const revision = actual!["header"]?.revision ?? 0;
    if (expected!["header"]?.revision === this.revision + 1 && revision > this.#latest)
      this.#revisions.push(revision);
    this.#latest = Math.max(this.#latest, revision);
    const { error } = expected!;
    if (typeof error === "string") this.note(`error: ${error.replaceAll(/\d{4,}/g, "N")}`);
    const translated = this.fromKvd(method, actual!);
    this.expectEqual(normalize(request, translated), normalize(request, expected!), { method, request });
    return expected!;
  }

  expectEqual(actual: unknown, expected: unknown, context: unknown): void {
    if (isDeepStrictEqual(actual, expected)) return;
    const details = inspect(context, { depth: 12, maxStringLength: 200, breakLength: 150 });
    expect(actual, `request ${this.requests} at revision ${this.revision}: ${details}`).toStrictEqual(
      expected,
    );
  }

  /** If several of kvd's revisions mean the same as etcd's, it picks any of them. */
  toKvd(method: Method, request: Message): Message {
    const revisions = this.#revisions;
    return mapScalars(METHODS[method][2], request, (type, value: number) => {
      if (!["rev", "asOf", "since"].includes(type) || value <= 0) return value;
      if (value > this.revision) return this.#latest + value - this.revision;
      const exact = revisions[value]!;
      if (type === "rev") return exact;
      if (type === "since") return this.#dice.between(revisions[value - 1]! + 1, exact);
      return value === this.revision ? this.#latest : this.#dice.between(exact, revisions[value + 1]! - 1);
    });
  }

  fromKvd(method: Method, response: Message): Message {
    return mapScalars(METHODS[method][3], response, (type, value: number) => {
      if ((type !== "rev" && type !== "asOf") || typeof value !== "number") return value;
      const revision = this.revisionAt(value);
      return type === "asOf" || this.#revisions[revision] === value ? revision : `no write at ${value}`;
    });
  }

  /** Returns the revision at which etcd had the state that kvd had at `kvdRevision`. */
  revisionAt(kvdRevision: number): number {
    let low = 0;
    for (let high = this.revision; low < high;) {
      const middle = Math.ceil((low + high) / 2);
      if (this.#revisions[middle]! <= kvdRevision) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  [Symbol.dispose](): void {
    this.etcd.disconnect();
    this.kvd.disconnect();
  }
}
