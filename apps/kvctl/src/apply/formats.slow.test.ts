import { execFileSync } from "node:child_process";
import { parseEnv } from "node:util";
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { parse as parseYaml } from "yaml";
import { scanJson } from "../dump/json-scanner.ts";
import type { Entry, FileFormat } from "../dump/format.ts";
import type { ParseOptions } from "./file-flags.ts";
import { detectFormat, formatFile, parseFile } from "./formats.ts";

type Keys = Readonly<Record<string, string | null>>;

let warnings: string[] = [];
const warn = (text: string): void => void warnings.push(text);
beforeEach(() => void (warnings = []));

async function parse(text: string, format: FileFormat, options?: ParseOptions): Promise<Keys> {
  const { entries } = await parseFile(text, format, warn, options);
  return Object.fromEntries([...entries].map(([key, { value }]) => [key, value]));
}

async function print(
  keys: Keys,
  format: "yaml" | "json" | "env",
  options?: Parameters<typeof formatFile>[3],
): Promise<string> {
  const entries = Object.entries({ "": null, ...keys }).map(([key, value]): Entry => ({
    key,
    value,
    ttl: null,
  }));
  return (await formatFile(entries, format, warn, options)).map((line) => `${line}\n`).join("");
}

test.each<[string, FileFormat, string, Keys]>([
  [
    "keeps the text of scalars",
    "yaml",
    "a: 1.10\nb: 007\nc: no\nd: 12345678901234567890\ne: null\nf:\n010: !!int 0x1F",
    {
      "/a": "1.10",
      "/b": "007",
      "/c": "no",
      "/d": "12345678901234567890",
      "/e": "",
      "/f": "",
      "/010": "0x1F",
    },
  ],
  [
    "keeps the text of numbers",
    "json",
    '\t{"a":1.10,\r\n\t"b":{"c":12345678901234567890},"d":[1.0, "1"]}',
    { "/a": "1.10", "/b": null, "/b/c": "12345678901234567890", "/d": '[1.0,"1"]' },
  ],
  [
    "stores a list as JSON",
    "yaml",
    "a:\n- 1.10\n- 007\n- '1'\n- no\n- ~\n- {b: [true]}",
    { "/a": '[1.10,"007","1","no",null,{"b":[true]}]' },
  ],
  [
    "expands aliases, merges and paths",
    "yaml",
    "a: &x {p: 1, q: 2}\nb: {q: 3, <<: *x}\nb/c: {}",
    { "/a": null, "/a/p": "1", "/a/q": "2", "/b": null, "/b/p": "1", "/b/q": "3", "/b/c": null },
  ],
  ["accepts CRLF in block scalars", "yaml", "---\r\na: |\r\n  x\r\n  y\r\n", { "/a": "x\ny\n" }],
  [
    "accepts export, quotes and comments",
    "env",
    `# c\r\nexport\tA = x y # c\r\n  B="a\\n\\"\\$b # c" # c\nC='$x\r\n\\n'\nD=\nE=a#b=c\nF= # c`,
    { "/A": "x y", "/B": 'a\n"$b # c', "/C": "$x\n\\n", "/D": "", "/E": "a#b=c", "/F": "" },
  ],
  [
    "stores null as an empty value",
    "yaml",
    "a: ~\nb: Null\nc: !!null NULL\nd: 'null'\ne: !!str ~",
    { "/a": "", "/b": "", "/c": "", "/d": "null", "/e": "~" },
  ],
  [
    "types a list item only if a number keeps its text",
    "yaml",
    "a: [True, NULL, 0x1F, 0o17, +1, -.5, 1., 1e3, !!int '2', !!str 3, 1_0, .]",
    { "/a": '[true,null,"0x1F","0o17","+1",-0.5,"1.",1e3,2,"3","1_0","."]' },
  ],
  [
    "converts a list item that is tagged as a number",
    "yaml",
    "a: [!!int 0x1F, !!int 0o17, !!int +007, !!float -.5, !!float 1.]",
    { "/a": "[31,15,7,-0.5,1.0]" },
  ],
  ["ignores empty documents", "yaml", "---\n# c\n---\na: ${B}\n---\n", { "/a": "${B}" }],
  [
    "accepts comments and trailing commas",
    "json",
    '// c\n{"a": "//x/*", /* " */ "b": [1,], "c": null, // c\n} // c',
    { "/a": "//x/*", "/b": "[1]", "/c": "" },
  ],
  ["adds missing directories", "jsonl", '{"key":"/a//b/","value":"1"}', { "/a": null, "/a/b": "1" }],
])("%s (%s)", async (_name, format, text, keys) => {
  expect(await parse(text, format)).toEqual(keys);
});

test("merges the selected documents in order", async () => {
  const text = "a: 1\nb: 1\n---\nb: 2\nc: 2\n---\nb: 3";
  expect(await parse(text, "yaml", { documents: "all" })).toEqual({ "/a": "1", "/b": "3", "/c": "2" });
  expect(await parse(text, "yaml", { documents: [1, 3] })).toEqual({ "/a": "1", "/b": "3" });
});

describe("variables", () => {
  const environment: Record<string, string> = { A: "x: '$B", EMPTY: "" };
  const options = { variables: (name: string) => environment[name] };

  test("expand in a .env file as in sh", async () => {
    const forms = ["A", "EMPTY", "UNSET"].flatMap((name) =>
      ["-", ":-", "+", ":+"].map((operator) => `\${${name}${operator}<\${OWN}>}`),
    );
    const text = `OWN=$A.1\nV="${forms.join("|")} \\$A $OWN"'$A'\n`;
    const expected = execFileSync("/bin/sh", {
      input: `${text}printf %s "$V"`,
      env: environment,
      encoding: "utf8",
    });
    expect(await parse(text, "env", options)).toMatchObject({ "/V": expected });
  });

  test("expand in YAML values, without changing the structure", async () => {
    const text = "a: ${A}\nb: $A $${A} ${a.b} ${1}\nc:\n- ${PORT:80}\n- '${PORT:80}' # ${UNSET}";
    expect(await parse("a:\n- ${MODE:0440}", "yaml", options)).toEqual({ "/a": '["0440"]' });
    expect(await parse(text, "yaml", options)).toEqual({
      "/a": "x: '$B",
      "/b": "$A ${A} ${a.b} ${1}",
      "/c": '[80,"80"]',
    });
  });

  test("can be kept as text", async () => {
    expect(await parse('A="${B}/$(c)"', "env", { variables: "keep" })).toEqual({ "/A": "${B}/$(c)" });
  });

  test.each([
    ["$UNSET", "UNSET is not set"],
    ["${EMPTY:?}", "EMPTY is not set"],
    ["$(id)", "cannot expand"],
    ["${A:-", "${A:- has no closing brace"],
  ])("rejects %s", async (value, message) => {
    await expect(parse(`\nV=${value}`, "env", options)).rejects.toThrow(`line 2: ${message}`);
  });
});

const ALIAS_BOMB = Array.from({ length: 12 }, (_, i) => `a${i + 1}: &a${i + 1} [${`*a${i},`.repeat(9)}]`);

test.each<[FileFormat, string, string | RegExp]>([
  ["yaml", "a: 1\nb: 2\na: 3", 'line 3: "a" is a duplicate key'],
  ["yaml", "a: {b: 1}\na/b: 2", 'line 2: "a/b" is a duplicate key'],
  ["yaml", "a: 1\na/b: 2", 'line 2: "a/b" is below a key'],
  ["yaml", "a:\n  ..: {b: 1}", 'line 2: "a/.." has an empty'],
  ["yaml", "/a: 1", 'line 1: "/a" has an empty'],
  ["yaml", "a:\n\tb: 1", "line 2: invalid YAML"],
  ["yaml", "a:\n\u00a0\u00a0b: 1", "line 2: indent with ordinary spaces"],
  ["yaml", "a: 1\n---\nb: 2", "line 2: the file has 2 YAML documents; pass --documents"],
  ["yaml", "a: !secret x", "line 1: unsupported tag"],
  ["yaml", "a: *.example.com", "line 1: unknown alias"],
  ["yaml", "a: {{ name }}", "line 1: a key must be text"],
  ["yaml", "- a", "line 1: expected a mapping"],
  ["yaml", "a: &x {b: *x}", "line 1: nested more than 64"],
  ["yaml", "a: &x {<<: *x}", "line 1: nested more than 64"],
  [
    "yaml",
    [`a0: &a0 ${"x".repeat(20_000)}`, ...ALIAS_BOMB].join("\n"),
    /line \d+: too large after expanding/,
  ],
  ["json", '{"a":1,\n"a":2}', 'line 2: "a" is a duplicate key'],
  ["json", '{"a":1, /* c */\nb}', "line 2, column 1: invalid JSON"],
  ["json", '{"a":"\\ud800"}', "unpaired surrogate"],
  ["json", `{"a":${"[".repeat(5_000)}${"]".repeat(5_000)}}`, "line 1: "],
  ["env", "A=1\n\nA=2", 'line 3: "A" is a duplicate key'],
  ["env", "A=1\nB", "line 2: expected NAME=value"],
  ["env", "..=1", 'line 1: ".." has an empty'],
  ["env", 'A=1\nB="x\nC=2', "line 2: unclosed quote"],
  ["env", 'A="${B}/x"', /line 1: .* pass --variables expand/],
  ["env", "A=$B", /line 1: .* pass --variables expand/],
  ["jsonl", '{"key":"/a","value":"1"}\n{"key":"/a","value":"2"}', 'line 2: "a" is a duplicate key'],
  ["jsonl", '{"key":"/a","dir":true,"ttl":5}', "line 1: apply cannot set the TTL"],
])("rejects invalid %s (%#)", async (format, text, message) => {
  await expect(parse(text, format)).rejects.toThrow(message);
});

test("rejects a file that is too large", async () => {
  await expect(parse("#".repeat(17 * 1024 * 1024), "yaml")).rejects.toThrow("larger than 16 MiB");
});

test.each([
  ["consul.json", '[{"flags": 0, "key": "a", "value": ""}]', "jsonl"],
  ["a.YML", "", "yaml"],
  ["dir/.env.production", "", "env"],
  ["a.env.json", '{"key":"secret"}', "json"],
  ["a.json", '{\n  "key": "/etc/tls.key",\n  "value": "1"\n}', "json"],
  ["a.json", '{"key":"","dir":true}\n', "jsonl"],
  ["-", '{"key":"/a","value":"1"}\n', "jsonl"],
])("detects the format of %s (%#)", (file, text, format) => {
  expect(detectFormat(file, text)).toBe(format);
});

const isJson = (text: string): boolean =>
  scanJson(text, 0).outcome === "valid" && scanJson(text, 0).offset === text.length;
const fileOf = (text: string): string => `a: ${text}\nb:\n- ${text}\n- - ${text}\n- c:\n  - ${text}\n`;

describe("text that looks like a number", () => {
  const numeric = fc
    .oneof(
      fc.stringMatching(/^[-+]?(?:0[xo]|0{1,2})?\d{0,22}(?:\.\d{0,3}0?)?(?:[eE][-+]?\d{1,3})?$/),
      fc.constantFrom(
        "052812345678",
        "0440",
        "+1",
        "0x10",
        ".5",
        "1.",
        "1e3",
        "1.0",
        "1.10",
        "-0",
        "1_000",
        "1:30",
      ),
    )
    .filter((text) => /\d/.test(text));

  test("keeps its digits in every position and input format", async () => {
    const property = fc.property(numeric, async (text) => {
      const number = /^-?\./.test(text) ? text.replace(".", "0.") : text;
      const item = isJson(number) ? number : `"${text}"`;
      const keys = { "/a": text, "/b": `[${item},[${item}],{"c":[${item}]}]` };
      expect(await parse(fileOf(text), "yaml")).toEqual(keys);
      expect(await parse(`{"a":${item},"b":${keys["/b"]}}`, "json")).toEqual({
        ...keys,
        "/a": isJson(number) ? number : text,
      });
      const asKeys = Object.values(await parse(fileOf(text), "yaml", { lists: "keys" }));
      expect(asKeys.filter((value) => value !== null)).toEqual([text, text, text, text]);
      expect(await parse(`a=${text}`, "env")).toEqual({ "/a": text });
      expect(await parse(`{"key":"/a","value":"${text}"}`, "jsonl")).toEqual({ "/a": text });
    });
    await fc.assert(property);
  });

  test("causes one warning if a list holds it as a string although it has no quotes", async () => {
    await parse("a: 0x10\nb: [.5, 1.10, '0x10', !!str 007, !!int 0x10, 1.2.3, .]", "yaml");
    await parse("a: [0x10]", "yaml", { lists: "keys" });
    expect(warnings).toEqual([]);

    await parse("a: [0x10, {mode: 0440}]\nb: [+49, 1., 0o17]", "yaml");
    expect(warnings).toEqual([
      expect.stringContaining("0x10 (line 1), 0440 (line 1), +49 (line 2) and 2 more"),
    ]);
  });

  test("survives an export with any options", async () => {
    const formats = fc.constantFrom("yaml", "json");
    const choices = fc.record({
      lists: fc.constantFrom("json", "keys"),
      scalars: fc.constantFrom("typed", "text", undefined),
    });
    const property = fc.property(numeric, formats, choices, async (text, format, options) => {
      const keys = await parse(fileOf(text), "yaml", options);
      expect(await parse(await print(keys, format, options), format, options)).toEqual(keys);
    });
    await fc.assert(property);
  });

  test("reaches other parsers as the stored string, by default in JSON and on request in YAML", async () => {
    const values = fc.oneof(numeric, fc.constantFrom("false", "true", "null", "", "[]", "[1]"));
    const property = fc.property(values, async (value) => {
      expect(JSON.parse(await print({ "/a": value }, "json"))).toEqual({ a: value });
      const file = await print({ "/a": value }, "yaml", { scalars: "text" });
      for (const version of ["1.1", "1.2"] as const)
        expect(parseYaml(file, { version })).toEqual({ a: value });
    });
    await fc.assert(property);
  });
});

describe("export", () => {
  const fragments = [
    ...Array.from(" \n\r\t'\"\\#:-|>&*!$`{[~=é😀\u0001\u0085\u00a0\u2028\ufeff"),
    "a",
    "007",
    "no",
    "<<",
  ];
  const unit = fc.constantFrom(...fragments, "---", "...", "__proto__", "$(exit 1)", "x".repeat(600));
  const text = fc.string({ unit, maxLength: 6 });
  const name = text.filter((candidate) => candidate !== "");
  const variables = fc.dictionary(fc.stringMatching(/^\/v\w{0,4}$/), text, { noNullPrototype: true });
  const trees = fc
    .dictionary(name, fc.oneof(text, fc.dictionary(name, text, { maxKeys: 3 })), { maxKeys: 4 })
    .map((tree) => {
      const keys: Record<string, string | null> = {};
      for (const [key, content] of Object.entries(tree)) {
        keys[`/${key}`] = typeof content === "string" ? content : null;
        if (typeof content !== "string")
          for (const [child, value] of Object.entries(content)) keys[`/${key}/${child}`] = value;
      }
      return keys;
    });

  test.each([
    ["yaml", trees],
    ["json", trees],
    ["env", variables],
  ] as const)("as %s is the inverse of apply", async (format, arbitrary) => {
    await fc.assert(
      fc.property(arbitrary, async (keys) => {
        const file = await print(keys, format);
        expect(await parse(file, detectFormat(`file.${format}`, file))).toEqual(keys);
      }),
    );
  });

  test.each([
    ["yaml", "json"],
    ["json", "json"],
    ["yaml", "keys"],
    ["json", "keys"],
  ] as const)("as %s with --lists %s returns the lists that apply stored", async (format, lists) => {
    const scalar = fc.oneof(text, fc.double(), fc.constantFrom(true, null, "80", "null", "[1]", "[1, 2]"));
    const item = fc.oneof(scalar, fc.array(scalar), fc.dictionary(name, scalar, { maxKeys: 2 }));
    const property = fc.property(
      fc.array(item, { maxLength: 12, size: "max" }),
      scalar,
      async (list, other) => {
        const keys = await parse(JSON.stringify({ list, other }), "json", { lists });
        const file = await print(keys, format, { lists, scalars: "typed" });
        expect(file).toMatch(/list"?:\s+[-[]/);
        expect(await parse(file, format, { lists })).toEqual(keys);
      },
    );
    await fc.assert(property, { numRuns: 30 });
  });

  test.each([
    ["yaml", 'a: false\nb: 80\nc: "null"\nd: "007"\ne:\n  - 1.10\n  - "1"\n'],
    ["json", `${JSON.stringify({ a: false, b: 80, c: "null", d: "1.10", e: [1, "1"] }, null, 2)}\n`],
  ] as const)("as %s quotes only what needs quotes", async (format, file) => {
    expect(await print(await parse(file, format), format, { scalars: "typed" })).toBe(file);
  });

  test("as env gives Node.js the exact values, or warns", async () => {
    for (const value of await fc.sample(text, { numRuns: 500 })) {
      warnings = [];
      const parsed = parseEnv(await print({ "/A": value, "/B": "it's" }, "env"));
      expect(warnings.length > 0 || (parsed["A"] === value && parsed["B"] === "it's"), value).toBe(true);
    }
  });

  test("as env warns about a variable that loads code, unless it is allowed", async () => {
    const keys = { "/ENV": "production", "/NODE_OPTIONS": "-r x", "/PATH": "/bin", "/A": "it's" };
    expect(await print(keys, "env", { allowedVariables: ["PATH"] })).toBe(
      `ENV=production\nNODE_OPTIONS='-r x'\nPATH=/bin\nA="it's"\n`,
    );
    expect(warnings).toEqual([expect.stringContaining("--allow-env NODE_OPTIONS")]);
  });

  test("as env gives a shell the exact values, whatever the keys", async () => {
    const samples = await fc.sample(fc.tuple(text, text), { numRuns: 100 });
    const file = await print(
      Object.fromEntries(samples.map(([key, value], i) => [`/${i}/${key}`, value])),
      "env",
    );
    const names = samples.map(([key], i) => `"$_${i}_${key.replaceAll(/\W/gu, "_")}"`);
    const input = `set -eu\n${file}printf '%s\\0' ${names.join(" ")}`;
    const output = execFileSync("sh", { input, encoding: "utf8" });
    expect(output.split("\0").slice(0, -1)).toEqual(samples.map(([, value]) => value));
  });

  test.each<[Keys, string]>([
    [{ "/a/b": "1", "/a-b": "2" }, "/a/b and /a-b both map to the variable a_b"],
    [{ "/OPTIND": "a[$(id)]" }, "controls the shell"],
    [{ "/ENV": "$(id)" }, "--allow-env ENV"],
    [{ "/a": "\0" }, "NUL byte"],
  ])("as env rejects %j", async (keys, message) => {
    await expect(print(keys, "env")).rejects.toThrow(message);
  });
});
