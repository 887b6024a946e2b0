import { expect, test } from "vitest";
import { isJson, joinJson, oneLineOf, spreadJson, tokensOf } from "./json.ts";

const LINE = '{"a":12345678901234567890,"b":[1.0,"x: , \\" }",{}],"c":{"d":null},"e":[]}';

test("formatting and rejoining preserves every token", () => {
  const style = oneLineOf(LINE);
  const spread = spreadJson(LINE);

  expect(spread).toBe(
    [
      "{",
      '  "a": 12345678901234567890,',
      '  "b": [',
      "    1.0,",
      '    "x: , \\" }",',
      "    {}",
      "  ],",
      '  "c": {',
      '    "d": null',
      "  },",
      '  "e": []',
      "}",
    ].join("\n"),
  );
  expect(style).not.toBeNull();
  expect(style && joinJson(spread, style)).toBe(LINE);
});

test.each(['{"a": 1, "b": [1, 2]}', '{"a":1}\n', "[1,2]", '{"a: b":",x"}', "[]", "{}"])(
  "preserves the spacing of %j",
  (json) => {
    const style = oneLineOf(json);

    expect(style && joinJson(spreadJson(json), style)).toBe(json);
  },
);

test("does not reformat multi-line JSON", () => {
  expect(oneLineOf('{\n  "a": 1\n}')).toBeNull();
});

test("recognizes only complete objects and arrays", () => {
  expect(["{}", " [1]", "1", '"a"', "null", "{", "[1,]", ""].map(isJson)).toEqual([
    true,
    true,
    false,
    false,
    false,
    false,
    false,
    false,
  ]);
});

test("highlighting tokens concatenate to the input", () => {
  const spread = spreadJson(LINE);
  const parts = [...tokensOf(spread)];

  expect(parts.map(([, text]) => text).join("")).toBe(spread);
  expect(parts.filter(([kind]) => kind === "name").map(([, text]) => text)).toEqual([
    '"a"',
    '"b"',
    '"c"',
    '"d"',
    '"e"',
  ]);
  expect(parts.filter(([kind]) => kind === "number")).toHaveLength(2);
  expect(parts.filter(([kind]) => kind === "word")).toEqual([["word", "null"]]);
});

test("formats a million characters", () => {
  const json = `["${"\\\\x".repeat(400_000)}"]`;

  expect(spreadJson(json).length).toBe(json.length + 4);
});
