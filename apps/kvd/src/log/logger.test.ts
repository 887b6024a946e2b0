import { expect, test, vi } from "vitest";
import { createLogger, parsePackageLevels } from "./logger.ts";
import type { LoggerOptions } from "./logger.ts";

function logTo(lines: string[], options: Partial<LoggerOptions> = {}) {
  const out = { write: (line: string) => lines.push(line) };
  return createLogger({ format: "etcd", level: "info", packageLevels: new Map(), ...options }, out);
}

test("formats a line as local time in microseconds, level letter, package and message", () => {
  const lines: string[] = [];

  logTo(lines).child({ pkg: "etcdmain" }).notice("it is so");

  expect(lines).toHaveLength(1);
  expect(lines[0]).toMatch(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6} N \| etcdmain: it is so\n$/);
});

test("defaults the package to etcdmain", () => {
  const lines: string[] = [];

  logTo(lines).info("it is so");

  expect(lines[0]).toMatch(/ I \| etcdmain: it is so\n$/);
});

test("prints a letter for each level", () => {
  const lines: string[] = [];
  const log = logTo(lines, { level: "debug" }).child({ pkg: "p" });

  log.critical("text");
  log.error("text");
  log.warn("text");
  log.notice("text");
  log.info("text");
  log.debug("text");

  expect(lines.map((line) => line.slice(27, 28))).toStrictEqual(["C", "E", "W", "N", "I", "D"]);
});

test("stamps a line with the current time", () => {
  const lines: string[] = [];

  logTo(lines).child({ pkg: "p" }).info("text");

  const printed = new Date(`${lines[0]?.slice(0, 10)}T${lines[0]?.slice(11, 26)}`).getTime();
  expect(Math.abs(Date.now() - printed)).toBeLessThan(5_000);
});

test("appends fields after the message", () => {
  const lines: string[] = [];

  logTo(lines).child({ pkg: "p", member: "a1" }).info("slow disk", { tookMs: 12 });

  expect(lines[0]).toMatch(/ I \| p: slow disk \[member=a1 tookMs=12\]\n$/);
});

test("filters by level, with per-package overrides", () => {
  const lines: string[] = [];
  const log = logTo(lines, { packageLevels: new Map([["raft", "debug"]]) });

  log.child({ pkg: "etcdserver" }).debug("hidden");
  log.child({ pkg: "raft" }).debug("shown");

  expect(lines.map((line) => line.slice(29))).toStrictEqual(["| raft: shown\n"]);
});

test("setLevel applies to all loggers and overrides per-package levels", () => {
  const lines: string[] = [];
  const log = logTo(lines, { packageLevels: new Map([["raft", "debug"]]) });
  const [raft, server] = [log.child({ pkg: "raft" }), log.child({ pkg: "etcdserver" })];

  log.setLevel("debug");
  server.debug("shown");
  log.setLevel("warn");
  raft.info("hidden");
  log.child({ pkg: "new" }).notice("hidden");

  expect(lines.map((line) => line.slice(29))).toStrictEqual(["| etcdserver: shown\n"]);
});

test("escapes newlines and terminal control characters", () => {
  const lines: string[] = [];

  logTo(lines).child({ pkg: "p" }).warn("user a\n2026-01-01 E | p: forged", { name: "\u001b[2J\u009b" });

  expect(lines).toHaveLength(1);
  expect(lines[0]).toMatch(/ p: user a\\n2026-01-01 E \| p: forged \[name=\\u001b\[2J\\u009b\]\n$/);
});

test.each(["etcd", "json"] as const)("truncates long messages and fields in the %s format", (format) => {
  const lines: string[] = [];

  logTo(lines, { format })
    .child({ pkg: "p" })
    .warn("m".repeat(1_000_000), { name: "n".repeat(1_000_000) });

  expect(lines[0]?.length).toBeLessThan(20_000);
  expect(lines[0]).toContain("m… (991808 more characters)");
});

test("follows the system clock when it is stepped", () => {
  const lines: string[] = [];
  const log = logTo(lines).child({ pkg: "p" });
  const clock = vi.spyOn(Date, "now");

  for (const hour of ["12", "10"]) {
    clock.mockReturnValue(new Date(`2026-01-31T${hour}:00:00`).getTime());
    log.info("text");
  }
  clock.mockRestore();

  expect(lines.map((line) => line.slice(0, 23))).toStrictEqual([
    "2026-01-31 12:00:00.000",
    "2026-01-31 10:00:00.000",
  ]);
});

test("prints one object per line in the json format", () => {
  const lines: string[] = [];

  logTo(lines, { format: "json" }).child({ pkg: "p" }).warn("text", { n: 1 });

  expect(JSON.parse(lines[0] ?? "")).toMatchObject({ level: "warn", pkg: "p", msg: "text", n: 1 });
});

test.each([
  ["", []],
  ["raft=DEBUG", [["raft", "debug"]]],
  [
    "*=W,rafthttp=0",
    [
      ["*", "warn"],
      ["rafthttp", "error"],
    ],
  ],
  ["x=notice", [["x", "notice"]]],
])("parses the package levels %j", (text, levels) => {
  expect(parsePackageLevels(text)).toStrictEqual(new Map(levels as [string, string][]));
});

test("reports invalid package levels in etcd's wording", () => {
  expect(parsePackageLevels("foo")).toBe("oddly structured `pkg=level` option: foo");
  expect(parsePackageLevels("raft=LOUD")).toBe("couldn't parse log level LOUD");
});
