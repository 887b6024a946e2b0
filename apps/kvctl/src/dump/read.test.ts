import { describe, expect, test } from "vitest";
import { parseEntries } from "./read-entries.ts";

const A = { key: "/a", value: "1", ttl: null };
const D = { key: "/d", value: null, ttl: 60 };

describe("what people have instead of the lines of an export", () => {
  test.each([
    ["the lines", '{"key":"/a","value":"1"}\n\n{"key":"/d","dir":true,"ttl":60}\r\n'],
    ["an array", '[{"key":"/a","value":"1"},{"key":"/d","dir":true,"ttl":60}]'],
    [
      "an array over several lines",
      '[\n  {"key":"/a","value":"1"},\n  {"key":"/d","dir":true,"ttl":60}\n]\n',
    ],
    [
      "objects over several lines",
      '{\n  "key": "/a",\n  "value": "1"\n}\n{\n  "key": "/d",\n  "dir": true,\n  "ttl": 60\n}\n',
    ],
    ["line ends of an old Mac", '{"key":"/a","value":"1"}\r{"key":"/d","dir":true,"ttl":60}\r'],
    ["dir: false", '{"key":"/a","value":"1","dir":false,"ttl":null}\n{"key":"/d","dir":true,"ttl":60}'],
  ])("%s", (_name, text) => {
    expect(parseEntries(text)).toEqual([A, D]);
  });

  test("an export behind the question for a password", () => {
    const line = '{"key":"/a","value":"1"}\n';

    expect([parseEntries(`Password: \n${line}`), parseEntries(`Password: ${line}`)]).toEqual([[A], [A]]);
  });

  test("what was over but still listed has a second", () => {
    const over = { value: "1", expiration: "2020-01-01T00:00:00Z" };
    const lines = [
      { key: "/now", ...over },
      { key: "/long", ttl: -300, ...over },
      { key: "/old", value: "1", ttl: -9 },
    ];

    const ttls = parseEntries(lines.map((line) => JSON.stringify(line)).join("\n")).map(({ ttl }) => ttl);

    expect(ttls).toEqual([1, 1, 1]);
  });

  test("the answer to a recursive GET, a directory before what is in it", () => {
    const at = { createdIndex: 3, modifiedIndex: 3 };
    const nodes = [
      { key: "/d", dir: true, ttl: 60, nodes: [{ key: "/d/x", value: "", ...at }], ...at },
      { key: "/a", value: "1", ...at },
    ];
    const answer = JSON.stringify({ action: "get", node: { dir: true, nodes } });

    expect(parseEntries(answer)).toEqual([
      { key: "", value: null, ttl: null },
      D,
      { key: "/d/x", value: "", ttl: null },
      A,
    ]);
  });
});

test("of a key that comes twice, as in two exports in one file, the last line counts", () => {
  const lines = '{"key":"/a","value":"old"}\n{"key":"/d","dir":true,"ttl":60}\n{"key":"/a","value":"1"}';

  expect(parseEntries(lines)).toEqual([A, D]);
});

test("the answer to a recursive GET may have more keys than a call has room for arguments", () => {
  const nodes = Array.from({ length: 200_000 }, (_, at) => ({ key: `/${at}`, value: "" }));

  expect(parseEntries(JSON.stringify({ node: { dir: true, nodes } }))).toHaveLength(200_001);
});

test.each([
  ['{"key":"/a","value":"1"}\n{"key":"/b"', "line 2: not a JSON object"],
  ['{"key":"/a",\n"value":\n}', "line 1: not a JSON object"],
  ["key,value\n/a,1", "line 1: not a JSON object"],
  ["[1]", "line 1: not a JSON object"],
  [
    '{"errorCode":100,"message":"Key not found","cause":"/a","index":3}',
    "this is no key but the error of a server: Key not found",
  ],
  ['{"Root":{"Children":{}}}', "--snap"],
  ['{"key":"/a","dir":true,"nodes":{}}', '"nodes" must be an array'],
])("%j is refused", (text, problem) => {
  expect(() => parseEntries(text)).toThrow(problem);
});
