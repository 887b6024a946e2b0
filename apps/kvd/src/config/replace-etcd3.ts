// Decides whether --replace-etcd3 is in effect, and applies the etcd 3 settings that depend on it. The TLS settings
// are in tls-config.ts.

import { nodeFileSystem } from "@kv/server";
import { findReplacementMarker, PROGRESS_INTERVAL_MS } from "@kv/server/internal/grpc";
import { z } from "zod";
import { KvdError, verifyError } from "../errors.ts";
import type { LogLevel } from "../log/logger.ts";
import { isSystemError } from "../log/system-error.ts";
import { APPLIED_WITH_SWITCH } from "./etcd3-flags.ts";
import { quote, type FlagSet } from "./flag-set.ts";
import { duration, text as anyText, word } from "./flag-values.ts";
import { IGNORED_FLAGS } from "./flags.ts";
import type { ConfigWarning } from "./types.ts";

const SWITCH = "replace-etcd3";

/** etcd 3.6 renamed this flag, and its name takes precedence. */
const PROGRESS_FLAGS = ["watch-progress-notify-interval", "experimental-watch-progress-notify-interval"];

/** No member can start on such a path, and the start reports it in etcd's words. */
const UNUSABLE_PATH: ReadonlySet<string> = new Set(["EACCES", "ENOTDIR", "ELOOP", "ENAMETOOLONG"]);

const LOG_LEVEL = z
  .string()
  .toLowerCase()
  .pipe(word(["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]));

/** etcd's configuration file has durations as numbers of nanoseconds. */
const ETCD_DURATION = z
  .string()
  .transform((text) => (Number(text) >= 0 ? `${Number(text) / 1e6}ms` : text))
  .pipe(duration);

/** Copies the switch into the flags of a configuration file, so that etcd's file needs no change. */
export function inheritSwitch(file: FlagSet, commandLine: FlagSet, environment: NodeJS.ProcessEnv): void {
  const text = commandLine.texts.get(SWITCH) ?? environment["ETCD_REPLACE_ETCD3"] ?? "";
  if (text === "") return;
  const inFile = file.isSet(SWITCH) ? file.get(SWITCH) : null;
  if (file.set(SWITCH, text) !== null)
    throw verifyError(`invalid value ${quote(text)} for ETCD_REPLACE_ETCD3`);
  if (inFile !== null && inFile !== file.get(SWITCH))
    throw verifyError(`--${SWITCH}=${text} contradicts the configuration file${file.locate([SWITCH])}`);
}

/** Sets the switch if the data directory records it. Otherwise this is the takeover, which may need a warning. */
export async function restoreSwitch(flags: FlagSet): Promise<void> {
  if (flags.get("gateway").length > 0) return;
  const marker = await findReplacementMarker(dataDirOf(flags), nodeFileSystem).catch((error: unknown) => {
    if (isSystemError(error) && UNUSABLE_PATH.has(error.code)) return null;
    throw error;
  });
  if (marker !== null) {
    if (flags.isSet(SWITCH) && !flags.get(SWITCH))
      throw verifyError(`the data directory records --${SWITCH}; to turn it off, delete ${marker}`);
    if (!flags.isSet(SWITCH)) {
      const message = "only the data directory selects etcd 3's settings; a new directory would not";
      flags.warnings.push({ message, code: "replace-etcd3-unset", flag: `--${SWITCH}` });
    }
    flags.set(SWITCH, "true", `recorded in ${marker}`);
  } else if (flags.get(SWITCH) && flags.get("client-cert-auth") && !flags.isSet("client-cert-user")) {
    flags.warnings.push({
      message: "certificates log in to kvctl and the console only with --client-cert-user",
      code: "client-cert-user-ignored",
      flag: "--client-cert-auth",
    });
  }
}

/** Returns the data directory, whose default derives from the member's name. */
export function dataDirOf(flags: FlagSet): string {
  return flags.get("data-dir") || `${flags.get("name")}.etcd`;
}

/** Rejects the flags that contradict the switch. @throws {KvdError} `E_VERIFY`, `E_UNSUPPORTED` */
export function checkSwitch(flags: FlagSet): void {
  if (!flags.get(SWITCH)) return;
  const level = flags.get("initial-feature-level");
  const conflicts = {
    "take-over-v3-data": flags.get("take-over-v3-data"),
    "etcd3-peers": flags.get("etcd3-peers"),
    gateway: flags.get("gateway").length > 0,
    [`initial-feature-level=${level}`]: level === "0",
  };
  for (const [name, isSet] of Object.entries(conflicts))
    if (isSet) throw verifyError(`--${name} cannot be combined with --${SWITCH}${flags.locate([SWITCH])}`);
  checkTokenIssuer(flags);
}

/** Without a private key, etcd only verifies JWTs that another service issues. kvd would reject them all. */
function checkTokenIssuer(flags: FlagSet): void {
  const [type, ...options] = (etcd3Value(flags, "auth-token", anyText) ?? "").split(",");
  if (type !== "jwt" || options.some((option) => /^priv-key=./.test(option))) return;
  throw new KvdError(
    "E_UNSUPPORTED",
    "--auth-token has no priv-key, and kvd accepts no token of another issuer",
    {
      fields: {
        code: "unsupported-setting",
        hint: "give the programs passwords or client certificates, then remove --auth-token",
      },
    },
  );
}

/** Parses a setting of etcd 3. Returns undefined if it is empty or the switch is off. @throws {KvdError} */
export function etcd3Value<Value>(
  flags: FlagSet,
  name: string,
  schema: z.ZodType<Value, string>,
): Value | undefined {
  const text = flags.etcd3.get(name) ?? "";
  if (text === "" || !flags.get(SWITCH)) return undefined;
  const { data, error } = schema.safeParse(text);
  if (error !== undefined) throw verifyError(`--${name}=${quote(text)}: ${error.issues[0]?.message}`);
  return data;
}

/** Returns the level that --debug or etcd 3's --log-level selects. */
export function logLevelOf(flags: FlagSet): LogLevel {
  const level = etcd3Value(flags, "log-level", LOG_LEVEL) ?? "info";
  if (flags.get("debug")) return "debug";
  // Without `error` lines, kvd would exit on some invalid settings without a message.
  return level === "dpanic" || level === "panic" || level === "fatal" ? "error" : level;
}

/** Returns the interval of watch progress notifications, or undefined for the default. */
export function watchProgressMsOf(flags: FlagSet): number | undefined {
  return PROGRESS_FLAGS.map((name) => etcd3Value(flags, name, ETCD_DURATION)).find(Boolean);
}

/** Returns the warnings about settings with which kvd serves other APIs than etcd. */
export function switchWarnings(flags: FlagSet): readonly ConfigWarning[] {
  if (!flags.get(SWITCH)) return [];
  const warnings = [...ignoredSummary(flags)];
  // kvctl needs the v2 API.
  if (!flags.get("enable-v2")) {
    const message = "kvd still serves the v2 API; this flag only omits etcd's v2 keys from a takeover";
    warnings.push({ message, code: "flag-ignored", flag: "--enable-v2" });
  }
  if (flags.get("http-engine") === "node") {
    const message = "this HTTP engine serves no gRPC, so etcdctl and most etcd 3 clients cannot connect";
    warnings.push({ message, code: "grpc-unavailable", flag: "--http-engine=node" });
  }
  return warnings;
}

/** Returns one warning for all settings that have no effect despite the switch. */
function ignoredSummary(flags: FlagSet): readonly ConfigWarning[] {
  const names = new Set([...flags.ignored, ...flags.etcd3.keys()]);
  if (flags.get("enable-pprof")) names.add("enable-pprof");
  const ignored = [...names].filter((name) => !APPLIED_WITH_SWITCH.has(name) && !IGNORED_FLAGS.has(name));
  // A watch's progress interval can only be shortened.
  if ((watchProgressMsOf(flags) ?? 0) > PROGRESS_INTERVAL_MS)
    ignored.push(...PROGRESS_FLAGS.filter((name) => names.has(name)));
  if (ignored.length === 0) return [];
  const flag = ignored
    .toSorted()
    .map((name) => `--${name}`)
    .join(",");
  return [{ message: "these etcd 3 settings have no effect in kvd", code: "flag-ignored", flag }];
}
