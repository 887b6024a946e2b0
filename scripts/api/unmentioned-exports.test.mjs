import { expect, test } from "vitest";
import { findUnmentionedExports } from "./unmentioned-exports.mjs";

test("reports each unreleased export that no guide mentions as code", () => {
  const released = "export class Old {}\ninterface Promoted {}\n";
  const current = `export class Old {}
export interface Promoted {}
export function inline(): void;
export const fenced: number;
export type Usage = number;
export { Event_2 as Event }
interface Reachable {}
// runtime export: untyped
`;
  const guides = ["Usage: call `inline()`, or `EventSource`.", "```ts\nfenced;\n```"];

  const found = findUnmentionedExports(
    new Map([["@kv/a", current]]),
    [new Map([["@kv/a", released]])],
    guides,
  );

  expect(Array.from(found, ([, name]) => name)).toStrictEqual(["Promoted", "Usage", "Event", "untyped"]);
});
