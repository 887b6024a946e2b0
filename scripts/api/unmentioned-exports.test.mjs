import { expect, test } from "vitest";
import { findUnmentionedExports } from "./unmentioned-exports.mjs";

test("reports each export that no guide mentions as code", () => {
  const report = `export function inline(): void;

export const fenced: number;

export type Usage = number;

export { Event_2 as Event }

interface Unexported {}

// runtime export: untyped
`;
  const guides = ["Usage: call `inline()`, or `EventSource`.", "```ts\nfenced;\n```"];

  const found = findUnmentionedExports(new Map([["@kv/a", report]]), guides);

  expect(Array.from(found, ([, name]) => name)).toStrictEqual(["Usage", "Event", "untyped"]);
});

test("accepts the types in a mentioned signature, also those of another entry point", () => {
  const a = `import { Id as Id_2 } from '@kv/b';

export function start(options: Options, close: boolean): Event_2;

interface Options {
    readonly limits: Limits;
}

export type Limits = Id_2[];

type Event_2 = string;
export { Event_2 as Event }

export function close(reason: Reason): void;

export type Reason = string;
`;
  const b = "export type Id = string;\n\nexport type Limits = number;\n";

  const found = findUnmentionedExports(new Map(Object.entries({ "@kv/a": a, "@kv/b": b })), ["`start`"]);

  expect(Array.from(found, (one) => one.join(" "))).toStrictEqual([
    "@kv/a close",
    "@kv/a Reason",
    "@kv/b Limits",
  ]);
});
