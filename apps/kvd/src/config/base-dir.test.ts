import { expect, test } from "vitest";
import { applyBaseDir } from "./base-dir.ts";
import type { YamlEntry } from "./yaml-file.ts";

function entry(key: string, value: unknown, entries: readonly YamlEntry[] | null = null): YamlEntry {
  return { key, location: "kvd.yaml:1", value, entries };
}

const apply = (...entries: readonly YamlEntry[]) => applyBaseDir(entries, "/etc/kvd/kvd.yaml");

test.each([
  [".", "data-dir", "data", "/etc/kvd/data"],
  [".", "audit-log", "audit.log", "/etc/kvd/audit.log"],
  ["../tls", "root-password-file", "root", "/etc/tls/root"],
  ["/srv", "wal-dir", "wal", "/srv/wal"],
  [".", "data-dir", "/var/lib/kvd", "/var/lib/kvd"],
  [".", "wal-dir", "", ""],
  [".", "audit-log", "-", "-"],
  [".", "name", "a", "a"],
  [null, "data-dir", "data", "data"],
])("with base-dir %j, %s: %j becomes %j", (base, key, value, expected) => {
  expect(apply(entry(key, value), entry("base-dir", base))).toEqual([entry(key, expected)]);
});

test("resolves the paths in a section, but only if base-dir is set", () => {
  const section = (path: string) => entry("peer-transport-security", null, [entry("cert-file", path)]);
  expect(apply(entry("base-dir", "."), section("a.crt"))).toEqual([section("/etc/kvd/a.crt")]);
  expect(apply(section("a.crt"))).toEqual([section("a.crt")]);
});

test("rejects a list and a repeated key", () => {
  expect(() => apply(entry("base-dir", ["a"]))).toThrow("expected a single value");
  expect(() => apply(entry("base-dir", "a"), entry("base-dir", "b"))).toThrow("already set");
});
