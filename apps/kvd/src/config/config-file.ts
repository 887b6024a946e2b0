// Reads flags from a file in etcd 3's YAML format. As in etcd, the file replaces all other flags and
// variables. Unlike etcd, kvd rejects unknown and repeated keys: a mistyped `data-dir` would start an empty
// member, and a misplaced `client-cert-auth` would leave the cluster open.

import { nearest } from "@kv/shared/suggest";
import { z } from "zod";
import type { KvdError } from "../errors.ts";
import { applyBaseDir } from "./base-dir.ts";
import { CLIENT_ALLOWED_CN, isEtcd3Boolean, isEtcd3Flag, substituteFor } from "./etcd3-flags.ts";
import { FlagSet, quote } from "./flag-set.ts";
import { isListSchema, isNumberSchema } from "./flag-values.ts";
import { FLAGS, isFlag, SETTING_NAMES } from "./flags.ts";
import { invalidConfigFile, readYamlFile } from "./yaml-file.ts";
import type { YamlEntry } from "./yaml-file.ts";

const CLIENT_SECTION = "client-transport-security";
const PEER_SECTION = "peer-transport-security";

/** As in Compose, a top-level key with this prefix only holds YAML anchors. */
const EXTENSION_PREFIX = "x-";

const TLS_KEYS = [
  "cert-file",
  "key-file",
  "client-cert-auth",
  "trusted-ca-file",
  "ca-file",
  "auto-tls",
  "client-cert-file",
  "client-key-file",
];

/** The flag that each key of a section sets. */
const SECTIONS: ReadonlyMap<string, ReadonlyMap<string, string>> = new Map([
  [
    CLIENT_SECTION,
    new Map([
      ...TLS_KEYS.map((key) => [key, key] as const),
      ["allowed-hostname", "client-cert-allowed-hostname"],
      ["allowed-cn", CLIENT_ALLOWED_CN],
      ["skip-client-san-verification", "skip-client-san-verification"],
    ]),
  ],
  [
    PEER_SECTION,
    new Map([
      ...TLS_KEYS.map((key) => [key, `peer-${key}`] as const),
      ["allowed-cn", "peer-cert-allowed-cn"],
      ["allowed-hostname", "peer-cert-allowed-hostname"],
      ["skip-client-san-verification", "peer-skip-client-san-verification"],
    ]),
  ],
]);

/** The settings of etcd 3 that have nested keys. kvd uses none of their values. */
const MAPPING_KEYS: ReadonlySet<string> = new Set(["socket-options", "discovery-config"]);

/** The booleans of YAML 1.1, which etcd's parser accepts in addition to true and false. */
const YAML_TRUE = /^(?:y|yes|on)$/i;
const YAML_FALSE = /^(?:n|no|off|false)$/i;

/** A whole number as Helm and other JSON-based tools write it. `10.000` is excluded: it may mean ten thousand. */
const FLOAT = /^\d+(?:\.0|(?:\.\d+)?e\+?\d+)$/i;

const single = z.string({ error: "expected a single value" });
const list = z
  .union([z.string(), z.array(z.string()).transform((items) => items.join(","))], {
    error: "expected a value or a list of values",
  })
  // A list that is folded over several lines has spaces after its commas.
  .transform((text) => text.replaceAll(/\s*,\s*/g, ","));

/**
 * Returns the flags that the file sets. A key with an empty value counts as unset. `complete` may add flags
 * before the check for unsupported settings.
 *
 * @throws {KvdError} `E_CONFIG_FILE`, with the file, line and key of the first error.
 */
export async function readConfigFile(
  path: string,
  complete?: (flags: FlagSet) => Promise<void>,
): Promise<FlagSet> {
  const all = applyBaseDir(await readYamlFile(path), path);
  const entries = all.filter(({ key }) => !key.startsWith(EXTENSION_PREFIX));
  // A template that rendered nothing must not start an empty member with the defaults.
  if (entries.length === 0) throw invalidConfigFile(`${path}: file has no settings`);
  const flags = new FlagSet();
  flags.set("config-file", path);
  rejectDuplicates(entries);
  for (const entry of entries) {
    const section = SECTIONS.get(entry.key);
    if (section !== undefined) setSection(flags, entry, section);
    else if (!isEmpty(entry)) setFlag(flags, topLevelFlag(entry), entry);
  }
  await complete?.(flags);
  flags.checkUnsupported();
  return flags;
}

function rejectDuplicates(entries: readonly YamlEntry[]): void {
  const seen = new Map<string, string>();
  for (const entry of entries.filter((one) => !isEmpty(one))) {
    const first = seen.get(entry.key);
    if (first !== undefined) reject(entry, `already set at ${first}`);
    seen.set(entry.key, entry.location);
  }
}

function isEmpty({ value, entries }: YamlEntry): boolean {
  if (entries !== null) return entries.length === 0;
  return value === null || value === "" || (Array.isArray(value) && value.length === 0);
}

function setSection(flags: FlagSet, section: YamlEntry, names: ReadonlyMap<string, string>): void {
  if (isEmpty(section)) return;
  if (section.entries === null) reject(section, "expected indented keys, such as cert-file");
  rejectDuplicates(section.entries);
  for (const entry of section.entries.filter((one) => !isEmpty(one))) {
    const name = names.get(entry.key);
    const nested = { ...entry, key: `${section.key}.${entry.key}` };
    if (name !== undefined) setFlag(flags, name, nested);
    else rejectUnknown(nested, nearest(entry.key, [...names.keys()]));
  }
}

function topLevelFlag(entry: YamlEntry): string {
  for (const [section, names] of SECTIONS) {
    const [key] = [...names].find(([, name]) => name === entry.key) ?? [];
    if (key === undefined) continue;
    const place = section === CLIENT_SECTION ? `${CLIENT_SECTION} or ${PEER_SECTION}` : section;
    reject(entry, `not a top-level key; indent it as ${key} under ${place}`);
  }
  if (SETTING_NAMES.includes(entry.key) || isEtcd3Flag(entry.key)) return entry.key;
  if (isFlag(entry.key)) reject(entry, "allowed only on the command line");
  return rejectUnknown(entry, nearest(entry.key, [...SETTING_NAMES, ...SECTIONS.keys()]));
}

function setFlag(flags: FlagSet, name: string, entry: YamlEntry): void {
  const text = flagText(name, entry);
  if (isEtcd3Flag(name) || name === CLIENT_ALLOWED_CN) {
    flags.etcd3.set(name, text);
    if (Array.isArray(entry.value)) flags.etcd3Lists.set(name, entry.value.map(String));
    const substitute = substituteFor(name, text);
    if (substitute !== null) flags.addUnsupported(name, errorAt(entry, `not supported: ${substitute}`));
    flags.ignored.push(name);
    return;
  }
  // etcd's sample file enables pprof, so the key must not prevent startup as the flag does.
  if (name === "enable-pprof") {
    if (text !== "false") flags.ignored.push(name);
    return;
  }
  const problem = flags.set(name, text, `${entry.location}: ${entry.key}`);
  if (problem === null) return;
  const expected = isBoolean(name) ? "expected true or false" : "expected a whole number";
  reject(entry, `invalid value ${quote(text)}: ${problem === "parse error" ? expected : problem}`);
}

/** Converts a value to the flag's command-line syntax. */
function flagText(name: string, entry: YamlEntry): string {
  if (MAPPING_KEYS.has(name) && entry.entries !== null) return entry.entries.map(({ key }) => key).join();
  const isList = !isFlag(name) || name === "initial-cluster" || isListSchema(FLAGS[name].schema);
  const { data: text, error } = (isList ? list : single).safeParse(entry.value);
  if (error !== undefined) reject(entry, error.issues[0]?.message ?? "invalid value");
  if (text.includes("\uFFFD")) reject(entry, "value is not valid UTF-8");
  const isFloat = isFlag(name) && isNumberSchema(FLAGS[name].schema) && FLOAT.test(text);
  if (isFloat && Number.isSafeInteger(Number(text))) return String(Number(text));
  if (!isBoolean(name)) return text;
  if (YAML_TRUE.test(text)) return "true";
  return YAML_FALSE.test(text) ? "false" : text;
}

function isBoolean(name: string): boolean {
  return isFlag(name) ? FLAGS[name].isBoolean : isEtcd3Boolean(name);
}

function rejectUnknown(entry: YamlEntry, suggestion: string | null): never {
  return reject(entry, suggestion === null ? "unknown key" : `unknown key; did you mean ${suggestion}?`);
}

function reject(entry: YamlEntry, reason: string): never {
  throw errorAt(entry, reason);
}

function errorAt({ location, key }: YamlEntry, reason: string): KvdError {
  return invalidConfigFile(`${location}: ${key}: ${reason}`);
}
