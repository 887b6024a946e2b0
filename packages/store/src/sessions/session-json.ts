// The JSON form of the session table in snapshots: one array of rows. The first row describes the table. Each session
// has a row, followed by one for each of its numbers, so that no row is larger than one outcome.

import type { JsonReader } from "../json-reader.ts";
import { quoteStored } from "../quote-json.ts";
import type { SavedSession, SavedSessions, StoredOutcome } from "./session-table.ts";

/** Serializes the table. */
export function* sessionRows(table: SavedSessions): Generator<string, void, void> {
  yield `{"Position":${table.position},"Horizon":${table.horizon},"Clock":${table.clockMs},"Time":${table.steppedAtMs}}`;
  for (const { id, owner, horizon, position, clockMs, firstPending, outcomes } of table.sessions) {
    const names = `"ID":${quoteStored(id)}${owner === null ? "" : `,"Owner":${quoteStored(owner)}`}`;
    yield `{${names},"Position":${position},"Horizon":${horizon},"Clock":${clockMs},"Pending":${firstPending}}`;
    for (const [number, outcome] of outcomes) yield `{"Number":${number}${outcome ? fieldsOf(outcome) : ""}}`;
  }
}

function fieldsOf({ headSum, bodySum, sizeBytes, content }: StoredOutcome): string {
  const sums = `,"Head":${headSum}${bodySum === null ? "" : `,"Body":${bodySum}`}`;
  return `${sums},"Size":${sizeBytes},"Outcome":${quoteStored(content.toString())}`;
}

/** The fields of one row. */
interface Row {
  readonly numbers: ReadonlyMap<string, number>;
  readonly texts: ReadonlyMap<string, string>;
}

/** Parses a row. It changes nothing else, so it can be repeated with more input. */
export function readSessionRow(reader: JsonReader): Row {
  const [numbers, texts] = [new Map<string, number>(), new Map<string, string>()];
  reader.object((name) => {
    if (reader.isAtString()) texts.set(name, reader.string());
    else numbers.set(name, reader.integer());
  });
  return { numbers, texts };
}

/** Builds a table from its rows. */
export class SessionsBuilder {
  /** Null until the first row. */
  table: SavedSessions | null = null;
  readonly #reader: JsonReader;
  readonly #sessions: SavedSession[] = [];
  #outcomes: [number, StoredOutcome | null][] | null = null;

  constructor(reader: JsonReader) {
    this.#reader = reader;
  }

  /** @throws {StoreDataError} If a field is missing. */
  add({ numbers, texts }: Row): void {
    const number = (name: string): number => numbers.get(name) ?? this.#fail(`a session row without ${name}`);
    const [id, content] = [texts.get("ID"), texts.get("Outcome")];
    if (numbers.has("Number")) {
      const outcomes = this.#outcomes ?? this.#fail("an outcome without a session");
      const bodySum = numbers.get("Body") ?? null;
      const outcome =
        content === undefined
          ? null
          : { headSum: number("Head"), bodySum, sizeBytes: number("Size"), content };
      outcomes.push([number("Number"), outcome]);
      return;
    }
    const state = { position: number("Position"), horizon: number("Horizon"), clockMs: number("Clock") };
    if (id === undefined) {
      this.table = { ...state, steppedAtMs: number("Time"), sessions: this.#sessions };
      return;
    }
    this.#outcomes = [];
    const owner = texts.get("Owner") ?? null;
    this.#sessions.push({ ...state, id, owner, firstPending: number("Pending"), outcomes: this.#outcomes });
  }

  #fail(message: string): never {
    throw this.#reader.error("E_SHAPE", message);
  }
}
