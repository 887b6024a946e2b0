// Applies the `base-dir` key of a configuration file. Without it, relative paths depend on the working
// directory, as in etcd. With `base-dir: .`, a folder that holds the file and its certificates can be moved.

import { dirname, resolve } from "node:path";
import { invalidConfigFile } from "./yaml-file.ts";
import type { YamlEntry } from "./yaml-file.ts";

const KEY = "base-dir";
const PATH_KEY = /-(?:file|dir)$|^audit-log$/;

/**
 * Returns the entries without `base-dir`, and with paths resolved against it. A relative `base-dir` starts at
 * the directory of the file at `path`.
 *
 * @throws {KvdError} `E_CONFIG_FILE` if the key is repeated or is not a single value.
 */
export function applyBaseDir(entries: readonly YamlEntry[], path: string): readonly YamlEntry[] {
  const [base, repeated] = entries.filter((entry) => entry.key === KEY);
  if (base === undefined) return entries;
  if (repeated !== undefined)
    throw invalidConfigFile(`${repeated.location}: ${KEY}: already set at ${base.location}`);
  const others = entries.filter((entry) => entry !== base);
  if (base.entries === null && (base.value === null || base.value === "")) return others;
  if (typeof base.value !== "string")
    throw invalidConfigFile(`${base.location}: ${KEY}: expected a single value`);
  const directory = resolve(dirname(path), base.value);
  const resolved = (entry: YamlEntry): YamlEntry => {
    const { key, value } = entry;
    if (entry.entries !== null) return { ...entry, entries: entry.entries.map(resolved) };
    const isStdout = key === "audit-log" && value === "-";
    if (!PATH_KEY.test(key) || typeof value !== "string" || value === "" || isStdout) return entry;
    return { ...entry, value: resolve(directory, value) };
  };
  return others.map(resolved);
}
