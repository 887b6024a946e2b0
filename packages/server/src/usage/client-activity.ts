// Counts one member's requests, connections and watches per client. A client is a verified user, or else an address.
//
// Requests are counted in fixed windows, and rates cover the current and the previous one, so idle clients drop out
// without a timer. Connections and watches are counted only for a report.
//
// Hot path: `counterOf`, `count`.

import { Socket } from "node:net";
import type { HttpRequest } from "@kv/rafthttp/http";
import type { ClientCounter, ClientRow, ClientTracker } from "../api/usage-api.ts";
import type { MemoryHolder } from "../memory/memory-holder.ts";
import { ChurnMap } from "../runtime/churn-map.ts";
import type { Clock } from "../runtime/clock.ts";
import { ClientRows } from "./client-rows.ts";

const WINDOW_MS = 5_000;

/** Bounds a window to about a megabyte. */
const GUESTS_MAX = 4_096;

/** The clients of one member. */
export class ClientActivity implements ClientTracker {
  openByAddress: ClientTracker["openByAddress"] = () => [];
  readonly #clock: Pick<Clock, "now">;
  readonly #connections = new ChurnMap<Socket, Connection>();
  #current = new ClientRows(GUESTS_MAX);
  #previous: ClientRows | null = null;
  #windowStartMs: number;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
    this.#windowStartMs = clock.now();
  }

  counterOf(request: Pick<HttpRequest, "remote">, user: string | null): ClientCounter {
    const socket = "socket" in request && request.socket instanceof Socket ? request.socket : null;
    const connection =
      (socket && this.#connections.get(socket)) ?? this.#open(socket, request.remote.address);
    connection.user = user;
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
    const counts = [...this.window().all(), ...(this.#previous?.all() ?? [])];
    rows.add(counts, 1_000 / (WINDOW_MS + this.#clock.now() - this.#windowStartMs));
    const unassigned = new Map(this.openByAddress());
    for (const [, connection] of this.#connections) {
      const row = connection.rowIn(rows);
      row.connections++;
      // Only an open watch has a reservation.
      if ((connection.watch?.reservedBytes ?? 0) > 0) row.watches++;
      unassigned.set(connection.address, (unassigned.get(connection.address) ?? 0) - 1);
    }
    for (const [address, count] of unassigned) if (count > 0) rows.row("guest", address).connections += count;
    return rows.heaviest();
  }

  /** A custom engine exposes no socket, so only its requests are counted. */
  #open(socket: Socket | null, address: string): Connection {
    const connection = new Connection(this, address);
    if (socket === null || socket.destroyed) return connection;
    this.#connections.set(socket, connection);
    socket.on("close", () => this.#connections.delete(socket));
    return connection;
  }
}

class Connection implements ClientCounter {
  readonly address: string;
  user: string | null = null;
  watch: MemoryHolder | null = null;
  readonly #activity: ClientActivity;

  constructor(activity: ClientActivity, address: string) {
    this.#activity = activity;
    this.address = address;
  }

  count(isWrite: boolean, isError: boolean): void {
    const row = this.rowIn(this.#activity.window());
    row.requests++;
    if (isWrite) row.writes++;
    if (isError) row.errors++;
  }

  rowIn(rows: ClientRows): ClientRow {
    return this.user === null ? rows.row("guest", this.address) : rows.row("user", this.user);
  }
}
