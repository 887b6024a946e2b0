import { expect, test } from "vitest";
import { difference } from "./difference.ts";

test("marks the part in which two strings differ", () => {
  expect(difference("4", "6")).toEqual([
    ["", "4", ""],
    ["", "6", ""],
  ]);
  expect(
    difference('{"listen":":80","timeout_ms":1000,"x":1}', '{"listen":":80","timeout_ms":1500,"x":1}'),
  ).toEqual([
    ['…imeout_ms":1', "0", '00,"x":1}'],
    ['…imeout_ms":1', "5", '00,"x":1}'],
  ]);
  expect(difference("aa", "aaa")).toEqual([
    ["aa", "", ""],
    ["aa", "a", ""],
  ]);
});

test("truncates a long diff and keeps its whitespace", () => {
  const [, now] = difference("", `a\n\tb${"x".repeat(1_000)}`);

  expect(now[1].length).toBeLessThan(210);
  expect(now[1]).toMatch(/^a\n\tbx+…$/);
});
