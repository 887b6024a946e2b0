import { describe, expect, test } from "vitest";
import { parseEntries } from "./read.ts";

const A = { key: "/a", value: "1", ttl: null };
const D = { key: "/d", value: null, ttl: 60 };

describe("accepted input formats", () => {
  test.each([
    ["JSON lines", '{"key":"/a","value":"1"}\n\n{"key":"/d","dir":true,"ttl":60}\r\n'],
    ["an array", '[{"key":"/a","value":"1"},{"key":"/d","dir":true,"ttl":60}]'],
    [
      "an array over several lines",
      '[\n  {"key":"/a","value":"1"},\n  {"key":"/d","dir":true,"ttl":60}\n]\n',
    ],
    [
      "objects over several lines",
      '{\n  "key": "/a",\n  "value": "1"\n}\n{\n  "key": "/d",\n  "dir": true,\n  "ttl": 60\n}\n',
    ],
    ["CR line endings", '{"key":"/a","value":"1"}\r{"key":"/d","dir":true,"ttl":60}\r'],
    ["dir: false", '{"key":"/a","value":"1","dir":false,"ttl":null}\n{"key":"/d","dir":true,"ttl":60}'],
  ])("parses %s", (_name, text) => {
    expect(parseEntries(text)).toEqual([A, D]);
  });

  test("skips a password prompt before an export", () => {
    const line = '{"key":"/a","value":"1"}\n';

    expect([parseEntries(`Password: \n${line}`), parseEntries(`Password: ${line}`)]).toEqual([[A], [A]]);
  });

  test("gives expired keys a TTL of one second", () => {
    const over = { value: "1", expiration: "2020-01-01T00:00:00Z" };
    const lines = [
      { key: "/now", ...over },
      { key: "/long", ttl: -300, ...over },
      { key: "/old", value: "1", ttl: -9 },
    ];

    const ttls = parseEntries(lines.map((line) => JSON.stringify(line)).join("\n")).map(({ ttl }) => ttl);

    expect(ttls).toEqual([1, 1, 1]);
  });

  test("parses a recursive GET response, with directories before their contents", () => {
    const at = { createdIndex: 3, modifiedIndex: 3 };
    const nodes = [
      { key: "/d", dir: true, ttl: 60, nodes: [{ key: "/d/x", value: "", ...at }], ...at },
      { key: "/a", value: "1", ...at },
    ];
    const reply = JSON.stringify({ action: "get", node: { dir: true, nodes } });

    expect(parseEntries(reply)).toEqual([
      { key: "", value: null, ttl: null },
      D,
      { key: "/d/x", value: "", ttl: null },
      A,
    ]);
  });
});

test("warns once about each unknown field, and not about the fields of a server response", () => {
  const warnings: string[] = [];
  const items = [
    { key: "/a", value: "1", createdIndex: 1, modifiedIndex: 1 },
    { key: "/b", value: "1", TTL: 5 },
    { key: "/c", value: "1", TTL: 5, owner: "ann" },
  ];

  parseEntries(`[\n${items.map((item) => JSON.stringify(item)).join(",\n")}\n]`, (text) =>
    warnings.push(text),
  );

  expect(warnings).toEqual([
    'line 3: ignoring unknown field "TTL" (did you mean "ttl"?)',
    'line 4: ignoring unknown field "owner"',
  ]);
});

test("uses the last occurrence of a duplicate key", () => {
  const lines = '{"key":"/a","value":"old"}\n{"key":"/d","dir":true,"ttl":60}\n{"key":"/a","value":"1"}';

  expect(parseEntries(lines)).toEqual([A, D]);
});

test("parses consecutive values on several lines, whatever their indentation", () => {
  const values = [
    '{\n  "key": "/a",\n  "value": "1"\n}',
    '{\n"key": "/b",\n"value": "1"\n}',
    '[\n  {"key": "/c", "value": "1"}]',
    '{\n  "key": "/d", "value": "1"\n  }',
  ];

  expect(parseEntries(values.join("\n")).map(({ key }) => key)).toEqual(["/a", "/b", "/c", "/d"]);
});

test("rejects JSON that is nested too deeply to scan", () => {
  expect(() => parseEntries("[\n".repeat(5_000))).toThrow(
    "line 2001: the JSON is nested more than 2000 levels",
  );
});

test("parses a response with more nodes than a call can take as arguments", () => {
  const nodes = Array.from({ length: 200_000 }, (_, at) => ({ key: `/${at}`, value: "" }));

  expect(parseEntries(JSON.stringify({ node: { dir: true, nodes } }))).toHaveLength(200_001);
});

test.each([
  ['{"key":"/a","value":"1"}\n{"key":"/b"', "line 2, column 12: invalid JSON: unexpected end of input"],
  ['{"key":"/a",\n"value":\n}', "line 3, column 1: invalid JSON in the value that starts at line 1"],
  ['[\r\n{"key":"/a","value":"1"},\r\n]', "line 3, column 1: invalid JSON"],
  ['{"key":"/a","value":"1"} x', "line 1, column 26: invalid JSON"],
  ['{\n "key":"/a",\n "value":"1"\n} x', "line 4, column 3: invalid JSON in the value that starts at line 1"],
  ['{"key":"/a", /* b */ "value":"1"}', 'line 1, column 14: invalid JSON: unexpected "/* b */'],
  ["key,value\n/a,1", "line 1, column 1: invalid JSON"],
  ['[\n{"key":"/a","value":"1"},\n{"key":"b","value":"1"}]', 'line 3: "key"'],
  ['\n{"node":{"dir":true,"nodes":[\n{"key":"/a","value":"1"},\n{"key":"/b"}\n]}}', "line 4: either"],
  ["[1]", "line 1: not a JSON object"],
  [
    '{"errorCode":100,"message":"Key not found","cause":"/a","index":3}',
    "expected a key, found a server error response: Key not found",
  ],
  ['{"Root":{"Children":{}}}', "--snap"],
  ['{"key":"/a","dir":true,"nodes":{}}', '"nodes" must be an array'],
])("rejects %j", (text, problem) => {
  expect(() => parseEntries(text)).toThrow(problem);
});
