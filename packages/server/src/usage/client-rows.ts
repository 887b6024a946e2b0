// Merges, ranks and parses the rows of `GET /kv/top`.

import { z } from "zod";
import { CLIENT_COLUMNS, type ClientRow } from "../api/usage-api.ts";

/** The route on the peer port at which a member reports its own clients. */
export const CLIENTS_PATH = "/kv/clients";

/** The most clients that a table names. One more row sums up the rest. */
const ROWS_MAX = 100;

/**
 * The resources that rank a client, each with an idle amount that is added to its total. Otherwise the holder of the
 * only lease would have a share of 100%, and rank above a hot loop.
 */
const RESOURCES = [
  ["requests", 100],
  ["writes", 100],
  ["receivedBytes", 100_000],
  ["sentBytes", 100_000],
  ["connections", 100],
  ["watches", 100],
  ["leases", 100],
] as const;

/** Returns the schema of a table. It is a function, so that it costs nothing at startup. */
export function clientRowsSchema(): z.ZodType<ClientRow[]> {
  const rate = z.number().describe("Per second, over the last 5 to 10 seconds.");
  return z.array(
    z.object({
      kind: z.enum(["user", "guest", "other"]),
      name: z.string().describe("The user's name, or the guests' address."),
      requests: rate,
      writes: rate,
      errors: rate,
      connections: z.int(),
      watches: z.int(),
      leases: z.int(),
      receivedBytes: z.number().describe("Bytes per second from the client, including headers."),
      sentBytes: z.number().describe("Bytes per second to the client, including headers."),
    }),
  );
}

/** A table with one row per client. */
export class ClientRows {
  readonly #byKind: Record<ClientRow["kind"], Map<string, ClientRow>> = {
    user: new Map(),
    guest: new Map(),
    other: new Map(),
  };
  readonly #guestsMax: number;

  /** Addresses beyond `guestsMax` share one row. Users need no limit, because only root creates them. */
  constructor(guestsMax: number = Number.POSITIVE_INFINITY) {
    this.#guestsMax = guestsMax;
  }

  /** Returns the live row of a client, and creates it if necessary. */
  row(kind: ClientRow["kind"], name: string): ClientRow {
    const rows = this.#byKind[kind];
    let row = rows.get(name);
    if (row !== undefined) return row;
    if (kind === "guest" && rows.size >= this.#guestsMax) return this.row("other", "");
    rows.set(name, (row = emptyRow(kind, name)));
    return row;
  }

  add(rows: readonly ClientRow[], factor: number = 1): void {
    for (const row of rows) addRow(this.row(row.kind, row.name), row, factor);
  }

  all(): ClientRow[] {
    return Object.values(this.#byKind).flatMap((rows) => [...rows.values()]);
  }

  /** Returns a bounded table. A row ranks by its largest share of any resource, so that a leak of any kind rises to the top. */
  heaviest(): ClientRow[] {
    const { user, guest, other } = this.#byKind;
    const total = emptyRow("other", "");
    for (const row of this.all()) addRow(total, row, 1);
    const ranked = [...user.values(), ...guest.values()]
      .map((row) => ({ row, share: largestShare(row, total) }))
      .toSorted((a, b) => b.share - a.share)
      .map(({ row }) => row);
    const omitted = [...ranked.splice(ROWS_MAX), ...other.values()];
    const rest = emptyRow("other", "");
    for (const row of omitted) addRow(rest, row, 1);
    return omitted.length === 0 ? ranked : [...ranked, rest];
  }
}

function emptyRow(kind: ClientRow["kind"], name: string): ClientRow {
  return {
    kind,
    name,
    requests: 0,
    writes: 0,
    errors: 0,
    connections: 0,
    watches: 0,
    leases: 0,
    receivedBytes: 0,
    sentBytes: 0,
  };
}

function addRow(sum: ClientRow, row: ClientRow, factor: number): void {
  for (const column of CLIENT_COLUMNS) sum[column] += row[column] * factor;
}

function largestShare(row: ClientRow, total: ClientRow): number {
  return RESOURCES.reduce((most, [column, idle]) => Math.max(most, row[column] / (total[column] + idle)), 0);
}
