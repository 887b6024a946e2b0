// Applies one change at a time to a small API report and checks which breaks are found.

import { beforeAll, expect, test } from "vitest";
import { findBreaks } from "./compatibility.mjs";

const REPORT = `export class Client {
    constructor(options?: Options);
    get(key: string | Uint8Array): Promise<string>;
}

export type Code = "E_A" | "E_B";

export function connect(transport: Transport, options?: {
        timeoutMs?: number;
        retries?: number;
    }): Client;

export interface Machine<Command, Result> {
    apply(command: Command): Result;
}

export interface Options {
    readonly prefix?: string;
    readonly url?: string;
}

export interface Transport {
    send(body: string): void;
}

// runtime export: Client
// runtime export: connect
`;

/** Rows of description, text to replace, replacement, and expected subjects. */
const CHANGES = [
  ["removing an export", "export type Code", "type Code", ["Code", "implements Code"]],
  ["making an export type-only", "// runtime export: Client\n", "", ["runtime Client"]],
  ["renaming a method", "get(key", "read(key", ["Client.get"]],
  ["narrowing a parameter", "string | Uint8Array", "string", ["Client.get"]],
  ["widening a result", "Promise<string>", "Promise<string | null>", ["Client.get"]],
  ["requiring a constructor argument", "(options?: Options)", "(options: Options)", ["new Client"]],
  ["adding a required member", "    send(", "    drain(): void;\n    send(", ["implements Transport"]],
  ["requiring an option", "url?:", "url:", ["implements Options"]],
  ["renaming an option", "prefix?:", "root?:", ["Options.prefix"]],
  ["renaming an inline option", "timeoutMs?:", "deadlineMs?:", ["connect"]],
  ["removing an error code", ' | "E_B"', "", ["implements Code"]],
  [
    "swapping type parameters",
    "<Command, Result>",
    "<Result, Command>",
    ["Machine.apply", "implements Machine"],
  ],
  ["adding an error code", '"E_B"', '"E_B" | "E_C"', []],
  ["adding an optional member", "    send(", "    drain?(): void;\n    send(", []],
  ["adding a method to a class", "    get(", "    close(): void;\n    get(", []],
  ["renaming a type with an alias", "export type Code =", "export type Code = Id;\n\nexport type Id =", []],
];

let subjects;

// Each change gets its own entry point, so that one tsc run covers all of them.
beforeAll(() => {
  const released = new Map(CHANGES.map((_, i) => [`@kv/case${i}`, REPORT])).set("@kv/removed", REPORT);
  const current = new Map(CHANGES.map(([, from, to], i) => [`@kv/case${i}`, REPORT.replace(from, to)]));
  subjects = [...findBreaks(released, current).keys()];
});

test.for(CHANGES.map((change, i) => [...change, `@kv/case${i} `]))("%s", ([, from, , expected, prefix]) => {
  expect(REPORT).toContain(from);
  expect(subjects.filter((subject) => subject.startsWith(prefix))).toStrictEqual(
    expected.map((subject) => prefix + subject),
  );
});

test("removing an entry point", () => {
  expect(subjects).toContain("@kv/removed");
});
