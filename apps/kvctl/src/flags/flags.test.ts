import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { FlagValues, parseCommandFlags, parseDurationMs, parseFlags, parseSeconds } from "./flags.ts";
import type { Flag, Level, ParsedFlags } from "./flags.ts";

const FLAGS: readonly Flag[] = [
  { name: "ttl", kind: "integer", help: "" },
  { name: "recursive", short: "r", kind: "boolean", help: "" },
  { name: "output", short: "o", kind: "text", help: "" },
  { name: "roles", kind: "texts", help: "" },
  { name: "p", kind: "boolean", help: "" },
];

const LEVEL: Level = {
  path: "kvctl get",
  flags: FLAGS,
  above: { path: "kvctl", flags: [{ name: "debug", short: "D", kind: "boolean", help: "" }] },
};

/** Returns the parsed flag values by name, and the remaining arguments. */
function given({
  flags,
  words,
}: ParsedFlags): readonly [Record<string, string | readonly string[]>, readonly string[]] {
  const entries = FLAGS.flatMap(({ name, kind }): [string, string | readonly string[]][] => {
    if (kind === "texts") return flags.texts(name).length > 0 ? [[name, flags.texts(name)]] : [];
    const text = flags.text(name);
    return text === undefined ? [] : [[name, text]];
  });
  return [Object.fromEntries(entries), words];
}

describe("parseFlags", () => {
  test.each(["-ro", "-rx", "--rp", "-rp=false"])("rejects %s as a group of boolean flags", (token) => {
    expect(() => parseFlags([token, "json"], LEVEL)).toThrow("unknown flag");
  });

  test.each<[string[], Record<string, string | string[]>, string[]]>([
    [["-recursive", "get", "-x"], { recursive: "true" }, ["get", "-x"]],
    [["--recursive=false", "get"], {}, ["get"]],
    [["-recursive=T", "get"], { recursive: "true" }, ["get"]],
    [["--recursive", "--recursive=0", "get"], {}, ["get"]],
    [["-rp", "get"], { recursive: "true", p: "true" }, ["get"]],
    [["-o", "json", "get"], { output: "json" }, ["get"]],
    [["-o=json", "get"], { output: "json" }, ["get"]],
    [["--o", "json", "get"], { output: "json" }, ["get"]],
    [["--output=a=b"], { output: "a=b" }, []],
    [["--output="], { output: "" }, []],
    [["--output", "a", "-o", "b"], { output: "b" }, []],
    [["--output=a\nb"], { output: "a\nb" }, []],
    [["--ttl", "-1", "a"], { ttl: "-1" }, ["a"]],
    [["--output", "--ttl"], { output: "--ttl" }, []],
    [["--roles", "a", "--roles=b"], { roles: ["a", "b"] }, []],
    [["-p", "a"], { p: "true" }, ["a"]],
    [["--p", "a"], { p: "true" }, ["a"]],
    [["--", "-p"], {}, ["-p"]],
    [["-", "a"], {}, ["-", "a"]],
    [["-1", "a"], {}, ["-1", "a"]],
    [["a", "-p"], {}, ["a", "-p"]],
  ])("parses %j into flags %j and arguments %j", (argv, flags, words) => {
    expect(given(parseFlags(argv, LEVEL))).toEqual([flags, words]);
  });

  test.each([
    [["--recursive=maybe"], 'invalid boolean value "maybe" for flag --recursive'],
    [["-p=maybe"], 'invalid boolean value "maybe" for flag -p'],
    [["--output"], "flag --output needs a value"],
    [["--nope", "a"], "unknown flag '--nope'"],
    [["-nope=1"], "unknown flag '-nope'"],
    [["--recusrive"], "unknown flag '--recusrive'\n(Did you mean --recursive?)"],
    [["--foo.bar=1"], "unknown flag '--foo.bar'"],
    [["-ofoo"], "unknown flag '-ofoo'"],
  ])("rejects %j as a usage error", (argv, reason) => {
    expect(() => parseFlags(argv, LEVEL)).toThrow(
      expect.objectContaining({
        code: "E_USAGE",
        message: `Error:  ${reason}\nSee kvctl get --help.`,
      }),
    );
  });
});

const parseWithProgram = (...argv: string[]) => given(parseCommandFlags(argv, LEVEL, 1));

describe("parseCommandFlags", () => {
  test.each<[string, string[], Record<string, string>, string[]]>([
    ["flags first", ["--ttl", "5", "a", "b"], { ttl: "5" }, ["a", "b"]],
    ["flags last", ["a", "b", "--ttl", "5", "-p"], { ttl: "5", p: "true" }, ["a", "b"]],
    ["flags between arguments", ["a", "--ttl", "5", "b", "-p"], { ttl: "5", p: "true" }, ["a", "b"]],
    ["no flags", ["a", "b"], {}, ["a", "b"]],
    ["a terminator first", ["--", "-a", "-1"], {}, ["-a", "-1"]],
    ["a terminator between words", ["a", "--", "-1"], {}, ["a", "-1"]],
    ["a terminator after flags", ["--ttl", "60", "--", "a", "-1"], { ttl: "60" }, ["a", "-1"]],
    [
      "a program after a terminator",
      ["-p", "a", "--", "sh", "-c", "--"],
      { p: "true" },
      ["a", "sh", "-c", "--"],
    ],
    ["a negative number is an argument", ["a", "-1"], {}, ["a", "-1"]],
  ])("%s: %j", (_name, argv, flags, words) => {
    expect(given(parseCommandFlags(argv, LEVEL))).toEqual([flags, words]);
  });

  test("the position of a flag does not matter", async () => {
    const parts = [["--ttl", "5"], ["-p"], ["--output", "--debug"], ["--debug"], ["a"], ["a"]];
    const orders = fc.shuffledSubarray(parts, { minLength: parts.length });

    await fc.assert(
      fc.property(orders, (order) => {
        const parsed = parseCommandFlags(order.flat(), LEVEL);
        expect(given(parsed)).toEqual([{ ttl: "5", p: "true", output: "--debug" }, ["a", "a"]]);
        expect(parsed.globalArgv).toEqual(["--debug"]);
      }),
    );
  });

  test("rejects an unknown flag after a flag and an argument", () => {
    expect(() => parseCommandFlags(["-p", "a", "--tll=5"], LEVEL)).toThrow("unknown flag '--tll'");
  });

  test("leaves the words after a program's name to it, unless they are ambiguous", () => {
    expect(parseWithProgram("a", "-p", "sh", "-c", "x")).toEqual([{ p: "true" }, ["a", "sh", "-c", "x"]]);
    expect(parseWithProgram("a", "--", "sh", "-p")).toEqual([{}, ["a", "sh", "-p"]]);
    for (const flag of ["-p", "--debug"])
      expect(() => parseWithProgram("a", "sh", flag)).toThrow("is ambiguous");
  });

  test.each([[["a", "--ttl"]], [["--ttl", "--", "a"]]])("rejects a flag without its value: %j", (argv) => {
    expect(() => parseCommandFlags(argv, LEVEL)).toThrow("flag --ttl needs a value");
  });
});

test.each([
  ["0", 0],
  ["0s", 0],
  ["300ms", 300],
  ["1m30s", 90_000],
  ["1.5h", 5_400_000],
  ["1d12h", 129_600_000],
  [".5s", 500],
  ["+2s", 2_000],
  ["500us", 0.5],
  ["-1s", null],
  ["5", 5_000],
  ["0.5", 500],
  ["1m5", null],
  ["1x", null],
  ["", null],
  ["1s ", null],
])("parses the duration %j as %j ms", (text, durationMs) => {
  expect(parseDurationMs(text)).toBe(durationMs);
});

test.each([
  ["30", 30],
  ["30s", 30],
  ["1.1h", 3_960],
  ["-1", -1],
  ["500ms", null],
  ["1.5", null],
  ["", null],
])("parses the TTL %j as %j seconds", (text, seconds) => {
  expect(parseSeconds(text)).toBe(seconds);
});

test.each([
  ["12", 12],
  ["-3", -3],
  ["+4", 4],
])("parses the integer %j as %j", (text, value) => {
  expect(new FlagValues(new Map([["ttl", text]]), new Map(), "kvctl get").integer("ttl")).toBe(value);
});

test.each(["", "1.5", "x", "0x10", "99999999999999999999"])("rejects %j as an integer", (text) => {
  expect(() => new FlagValues(new Map([["ttl", text]]), new Map(), "kvctl get").integer("ttl")).toThrow(
    expect.objectContaining({ code: "E_USAGE" }),
  );
});
