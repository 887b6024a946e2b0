// Counts one member's requests, bytes, connections and watches per client. A client is a verified user, or else an
// address, as in ../runtime/client-identity.ts.
//
// Requests are counted in fixed windows, and rates cover the current and the previous one, so idle clients drop out
// without a timer. Connections and watches are counted only for a report.
//
// Bytes come from the sockets' own counters, which cover every route, body and stream. They are sampled at the end of a
// window, for a report, and when a connection closes or changes its client.
//
// Hot path: `counterOf`, `count`.

import { Socket } from "node:net";
import { ChurnMap } from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import type { ClientCounter, ClientRow, ClientTracker } from "../api/usage-api.ts";
import type { MemoryHolder } from "../memory/memory-holder.ts";
import type { Clock } from "../runtime/clock.ts";
import { runSliced } from "../scheduling/time-slicing.ts";
import { ClientRows } from "./client-rows.ts";

const WINDOW_MS = 5_000;

/** Bounds a window to about a megabyte. */
const GUESTS_MAX = 4_096;

/** The connections that are sampled without yielding, in about a millisecond. */
const SLICE_CONNECTIONS = 2_000;

/** A connection forgets its closed HTTP/2 streams after this many new ones, and at each sample. */
const PRUNE_CALLS = 64;

/** The clients of one member. */
export class ClientActivity implements ClientTracker {
  openByAddress: ClientTracker["openByAddress"] = () => [];
  readonly #clock: Pick<Clock, "now" | "after">;
  readonly #connections = new ChurnMap<Socket, Connection>();
  #current = new ClientRows(GUESTS_MAX);
  #previous: ClientRows | null = null;
  #windowStartMs: number;
  #isSampleScheduled = false;

  constructor(clock: Pick<Clock, "now" | "after">) {
    this.#clock = clock;
    this.#windowStartMs = clock.now();
  }

  counterOf(request: Pick<HttpRequest, "remote">, user: string | null): ClientCounter {
    const socket = "socket" in request && request.socket instanceof Socket ? request.socket : null;
    const connection =
      (socket && this.#connections.get(socket)) ?? this.#open(socket, request.remote.address);
    connection.assign(user);
    return connection;
  }

  /** Returns the counts of the current window. */
  window(): ClientRows {
    const elapsedMs = this.#clock.now() - this.#windowStartMs;
    if (elapsedMs >= WINDOW_MS) {
      this.#previous = elapsedMs < 2 * WINDOW_MS ? this.#current : null;
      this.#current = new ClientRows(GUESTS_MAX);
      this.#windowStartMs += elapsedMs - (elapsedMs % WINDOW_MS);
    }
    return this.#current;
  }

  /** Returns this member's heaviest clients, without their leases. */
  report(): ClientRow[] {
    const rows = new ClientRows();
    const current = this.window();
    const unassigned = new Map(this.openByAddress());
    for (const [, connection] of this.#connections) {
      connection.sample(current);
      const row = connection.rowIn(rows);
      row.connections++;
      row.watches += watchCountOf(connection.watch);
      for (const { body, user } of connection.calls)
        connection.rowIn(rows, user).watches += watchCountOf(body);
      unassigned.set(connection.address, (unassigned.get(connection.address) ?? 0) - 1);
    }
    for (const [address, count] of unassigned) if (count > 0) rows.row("guest", address).connections += count;
    const counts = [...current.all(), ...(this.#previous?.all() ?? [])];
    rows.add(counts, 1_000 / (WINDOW_MS + this.#clock.now() - this.#windowStartMs));
    return rows.heaviest();
  }

  /** A custom engine exposes no socket, so only its requests are counted. */
  #open(socket: Socket | null, address: string): Connection {
    const connection = new Connection(this, socket, address);
    if (socket === null || socket.destroyed) return connection;
    this.#connections.set(socket, connection);
    socket.on("close", () => {
      this.#connections.delete(socket);
      connection.sample(this.window());
    });
    this.#maybeScheduleSample();
    return connection;
  }

  /** Samples all connections at the end of the current window, so that a stream's bytes count in the right one. */
  #maybeScheduleSample(): void {
    if (this.#isSampleScheduled || this.#connections.size === 0) return;
    this.#isSampleScheduled = true;
    const ending = this.window();
    this.#clock.after(Math.ceil(this.#windowStartMs + WINDOW_MS - this.#clock.now()), () => {
      this.#isSampleScheduled = false;
      this.#maybeScheduleSample();
      void runSliced(this.#sampleAll(ending));
    });
  }

  *#sampleAll(rows: ClientRows): Generator<void, void, void> {
    let count = 0;
    for (const [, connection] of this.#connections) {
      connection.sample(rows);
      if (++count % SLICE_CONNECTIONS === 0) yield;
    }
  }
}

class Connection implements ClientCounter {
  readonly address: string;
  watch: MemoryHolder | null = null;
  /** The watches over HTTP/2. Each keeps its user, although later requests may have another. */
  calls: { body: MemoryHolder; output: { readonly destroyed: boolean }; user: string | null }[] = [];
  readonly #activity: ClientActivity;
  readonly #socket: Socket | null;
  #user: string | null = null;
  /** The socket's counters, as far as they have been added to a row. */
  #receivedBytes = 0;
  #sentBytes = 0;

  constructor(activity: ClientActivity, socket: Socket | null, address: string) {
    this.#activity = activity;
    this.#socket = socket;
    this.address = address;
  }

  /** A proxy shares a connection between users. The output so far is the previous user's, and the new input is not. */
  assign(user: string | null): void {
    if (user === this.#user) return;
    this.#sampleSent(this.#activity.window());
    this.#user = user;
  }

  count(isWrite: boolean, isError: boolean): void {
    const row = this.rowIn(this.#activity.window());
    row.requests++;
    if (isWrite) row.writes++;
    if (isError) row.errors++;
    row.receivedBytes += this.#takeReceived();
  }

  addCall(body: MemoryHolder, output: { readonly destroyed: boolean }): void {
    if (this.calls.push({ body, output, user: this.#user }) % PRUNE_CALLS === 0) this.#pruneCalls();
  }

  /** Adds the bytes since the last sample to `rows`. An idle connection creates no row. */
  sample(rows: ClientRows): void {
    if (this.calls.length > 0) this.#pruneCalls();
    const receivedBytes = this.#takeReceived();
    if (receivedBytes > 0) this.rowIn(rows).receivedBytes += receivedBytes;
    this.#sampleSent(rows);
  }

  rowIn(rows: ClientRows, user: string | null = this.#user): ClientRow {
    return user === null ? rows.row("guest", this.address) : rows.row("user", user);
  }

  #pruneCalls(): void {
    this.calls = this.calls.filter(({ output }) => !output.destroyed);
  }

  #takeReceived(): number {
    const previousBytes = this.#receivedBytes;
    this.#receivedBytes = Math.max(previousBytes, this.#socket?.bytesRead ?? 0);
    return this.#receivedBytes - previousBytes;
  }

  #sampleSent(rows: ClientRows): void {
    const sentBytes = this.#socket?.bytesWritten ?? 0;
    if (sentBytes <= this.#sentBytes) return; // the counter falls if a socket discards its pending output
    this.rowIn(rows).sentBytes += sentBytes - this.#sentBytes;
    this.#sentBytes = sentBytes;
  }
}

/** Only an open watch has a reservation. */
function watchCountOf(body: MemoryHolder | null): number {
  return (body?.reservedBytes ?? 0) > 0 ? (body?.watchCount ?? 1) : 0;
}
