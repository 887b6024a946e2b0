#!/usr/bin/env node
// The entry point of kvd: parses the flags, starts the member, proxy or gateway, and handles its exit.

import { availableParallelism } from "node:os";
import process from "node:process";
import { isatty } from "node:tty";
import { systemClock } from "@kv/server";
import { processLimits } from "@kv/server/internal/memory";
import { memberBanner } from "./banner.ts";
import { checkConfig } from "./check-config.ts";
import { readConfigFile } from "./config/config-file.ts";
import { configFrom } from "./config/config.ts";
import type { KvdConfig } from "./config/config.ts";
import { etcdVariables, setFlagsFromEnvironment } from "./config/environment.ts";
import { exitWithSupervisor, reportToSupervisor } from "./dev/channel.ts";
import { runDevCluster } from "./dev/supervisor.ts";
import { KvdError } from "./errors.ts";
import { FlagSet, warnIgnoredFlag } from "./config/flag-set.ts";
import { FIRST_COMMAND, flagList, USAGE, versionLines } from "./config/help.ts";
import { IGNORED_FLAGS } from "./config/flags.ts";
import { isReplacedDefault } from "./config/packaged-defaults.ts";
import { inheritSwitch, logLevelOf, restoreSwitch } from "./config/replace-etcd3.ts";
import { DeferredLog } from "./log/deferred-log.ts";
import { StderrWriter } from "./log/stderr-writer.ts";
import { createLogger, parsePackageLevels } from "./log/logger.ts";
import type { Logger, LoggerOptions, RootLogger } from "./log/logger.ts";
import { fieldsOf, isExpectedError, reasonOf } from "./log/format-error.ts";
import {
  dumpStateOnQuit,
  exitOnSignalsDuringStartup,
  ignoreSignals,
  stopOnSignals,
} from "./process/signals.ts";
import { ServiceManager } from "./process/sd-notify.ts";
import { watchStartupMemory } from "./process/startup-memory.ts";
import { compileSooner, tuneV8 } from "./process/v8-tuning.ts";
import type { Running } from "./running.ts";
import { start } from "./start.ts";
import { ownVersion } from "./version.ts";

const EXIT_FAILURE = 1;
const EXIT_USAGE = 2;
const STANDARD_ERROR = 2;
const FILE_VARIABLE = "ETCD_CONFIG_FILE";
const USED_WITH_FILE = [
  "--config-file",
  "--check-config",
  "--replace-etcd3",
  FILE_VARIABLE,
  "ETCD_REPLACE_ETCD3",
];
/** The maximum delay of a Node.js timer. */
const FOREVER_MS = 2 ** 31 - 1;

const output = new StderrWriter(STANDARD_ERROR);
await main(process.argv.slice(2));

async function main(args: readonly string[]): Promise<void> {
  const flags = new FlagSet();
  const deferred = new DeferredLog();
  let logger = openLog({ format: "etcd", level: "info", packageLevels: new Map() });
  try {
    const { isHelp, rest } = flags.parse(args);
    if (isHelp) return print(FIRST_COMMAND + USAGE + flagList());
    logger = openLog({ format: formatOf(flags), level: "info", packageLevels: new Map() });
    let settings = flags;
    const flagLog = deferred.to(logger.child({ pkg: "flags" }));
    // With --replace-etcd3, one summary replaces these warnings.
    const etcd3Log = deferred.to(logger.child({ pkg: "flags" }), () => !settings.get("replace-etcd3"));
    for (const name of flags.ignored) warnIgnoredFlag(IGNORED_FLAGS.has(name) ? flagLog : etcd3Log, name);
    const [stray] = rest;
    if (stray !== undefined) {
      const isSize = flags.isSet("dev") && /^\d+$/.test(stray);
      throw new KvdError(
        "E_VERIFY",
        `'${stray}' is not a valid flag`,
        isSize ? { hint: `did you mean --dev=${stray}?` } : {},
      );
    }
    if (flags.get("version") || flags.get("dev") > 0) deferred.flush();
    if (flags.get("version")) return print(`${versionLines(await selectsEtcd3(flags)).join("\n")}\n`);
    if (flags.get("dev") > 0) {
      flags.checkUnsupported();
      await runDevCluster(flags, print);
      exit(0);
    }
    settings = await readSettings(flags, flagLog, etcd3Log);
    const config = configFrom(settings);
    logger = loggerFrom(settings, deferred);
    if (!flags.get("check-config")) logger.child({ pkg: "etcdmain" }).info(`kvd ${ownVersion()} is starting`);
    deferred.flush();
    if (settings !== flags) logConfigFile(settings, flags, logger.child({ pkg: "flags" }));
    exitOnUncaughtErrors(logger);
    // A container may have a terminal although a program collects its JSON log lines.
    const showsBanner = isatty(STANDARD_ERROR) && settings.get("log-format") !== "json";
    if (!flags.get("check-config")) return await run(config, logger, { showsBanner });
    await checkConfig(config, logger.child({ pkg: "etcdmain" }));
    output.flush();
    print("configuration is valid\n");
  } catch (error) {
    deferred.flush();
    fail(error, logger.child({ pkg: "etcdmain" }));
  }
}

/** Returns the settings of the configuration file if there is one. Otherwise it adds the variables to `flags`. */
async function readSettings(
  flags: FlagSet,
  flagLog: Pick<Logger, "info" | "warn">,
  etcd3Log?: Pick<Logger, "warn">,
): Promise<FlagSet> {
  const path = flags.get("config-file") || (process.env[FILE_VARIABLE] ?? "");
  if (path !== "")
    return readConfigFile(path, (file) => {
      inheritSwitch(file, flags, process.env);
      return restoreSwitch(file);
    });
  setFlagsFromEnvironment(flags, process.env, flagLog, etcd3Log);
  await restoreSwitch(flags);
  return flags;
}

/** Reports whether a start would use --replace-etcd3. As in etcd, --version works although the settings are invalid. */
async function selectsEtcd3(flags: FlagSet): Promise<boolean> {
  const unlogged = { info: () => undefined, warn: () => undefined };
  try {
    return (await readSettings(flags, unlogged)).get("replace-etcd3");
  } catch (error) {
    if (!isExpectedError(error)) throw error;
    const variable = process.env["ETCD_REPLACE_ETCD3"] ?? "";
    if (!flags.isSet("replace-etcd3") && variable !== "") flags.set("replace-etcd3", variable);
    return flags.get("replace-etcd3");
  }
}

/**
 * Logs the file's path, its ignored keys, and the flags and variables that it overrides.
 *
 * @throws {KvdError} if that would turn off the audit log, because an operator would notice too late.
 */
function logConfigFile(file: FlagSet, commandLine: FlagSet, log: Logger): void {
  log.info("loaded configuration file", { path: file.get("config-file") });
  const replacesEtcd3 = file.get("replace-etcd3");
  if (!replacesEtcd3) for (const name of file.ignored) warnIgnoredFlag(log, name);
  const ignored = [
    ...[...commandLine.texts.keys(), ...(replacesEtcd3 ? commandLine.etcd3.keys() : [])].map(
      (name) => `--${name}`,
    ),
    ...etcdVariables(process.env).filter((name) => !isReplacedDefault(name, process.env, file)),
  ].filter((name) => !USED_WITH_FILE.includes(name));
  if (ignored.length === 0) return;
  if (file.get("audit-log") === "" && (commandLine.get("audit-log") || process.env["ETCD_AUDIT_LOG"])) {
    throw new KvdError("E_VERIFY", "a configuration file is set, so audit-log must be in that file", {
      fields: { code: "config-file-overrides" },
    });
  }
  log.warn("flags and variables are ignored because a configuration file is set", {
    code: "config-file-overrides",
    ignored: ignored.join(","),
  });
}

/** Runs the server until it stops on its own. Signal handlers exit the process directly. */
async function run(
  config: KvdConfig,
  logger: RootLogger,
  { showsBanner }: { readonly showsBanner: boolean },
): Promise<void> {
  // Keep the event loop alive. During a failing start, it could otherwise drain before the error is logged.
  setInterval(() => undefined, FOREVER_MS);
  const log = logger.child({ pkg: "etcdmain" });
  for (const line of versionLines(config.server.replaceEtcd3 === true)) log.info(line);
  const cpus = availableParallelism();
  log.info(`setting maximum number of CPUs to 1, total number of available CPUs is ${cpus}`);
  for (const { message, ...fields } of config.warnings) log.warn(message, fields);

  tuneV8();
  ignoreSignals();
  exitOnSignalsDuringStartup();
  exitWithSupervisor();
  const manager = new ServiceManager(process.env, { logger: log, clock: systemClock });
  manager.starting();
  const stopWatching = watchStartupMemory(processLimits().residentBytes, (error) => fail(error, log));
  const onReady = (): void => {
    stopWatching();
    manager.ready();
  };
  const startAndTune = async (): Promise<Running> => {
    // A script that waits for readiness may have to start the other members next.
    const started = await start(config, logger, onReady);
    void (started.caughtUp ?? started.ready).then(() => compileSooner(processLimits().residentBytes));
    return started;
  };
  let running = await startAndTune();
  reportToSupervisor(running);
  void running.ready.then(onReady);
  if (showsBanner)
    void memberBanner(config, running).then((banner) => banner !== null && output.write(banner));
  const state = (): Readonly<Record<string, unknown>> => ({
    uptimeSeconds: process.uptime(),
    memory: process.memoryUsage(),
    active: process.getActiveResourcesInfo(),
    ...running.state(),
  });
  dumpStateOnQuit(state, output);
  const stop = async (): Promise<void> => {
    manager.stopping();
    await running.close().catch((error: unknown) => fail(error, log));
    output.flush();
  };
  stopOnSignals(stop, logger);
  while ((await running.stopped) === "replaced") {
    await running.close();
    running = await startAndTune();
  }
  if ((await running.stopped) === "removed") {
    manager.stopping();
    await running.close();
    exit(0);
  }
}

/** Determines the log format early, because reading the environment variables already logs lines. */
function formatOf(flags: FlagSet): "etcd" | "json" {
  const word = flags.isSet("log-format") ? flags.get("log-format") : process.env["ETCD_LOG_FORMAT"];
  return word === "json" ? "json" : "etcd";
}

/** Creates the configured logger. Invalid package levels cause only a warning. */
function loggerFrom(flags: FlagSet, deferred: DeferredLog): RootLogger {
  const format = flags.get("log-format");
  const level = logLevelOf(flags);
  const packageLevels = parsePackageLevels(flags.get("log-package-levels"));
  if (typeof packageLevels !== "string") return openLog({ format, level, packageLevels });
  const logger = openLog({ format, level, packageLevels: new Map() });
  const text = `couldn't parse log level string: ${packageLevels}, continuing with default levels`;
  deferred.to(logger.child({ pkg: "etcdmain" })).warn(text, { code: "log-levels-invalid" });
  return logger;
}

function openLog(options: LoggerOptions): RootLogger {
  const logger = createLogger(options, output);
  const log = logger.child({ pkg: "etcdmain" });
  output.onLost = ({ count, reason }) =>
    log.warn("log lines were dropped", { code: "log-lines-dropped", count, reason });
  return logger;
}

/** Exits on an uncaught exception or unhandled rejection, after which the state of the process is unknown. */
function exitOnUncaughtErrors(logger: Logger): void {
  const log = logger.child({ pkg: "etcdmain" });
  process.on("uncaughtException", (error) => fail(error, log));
  process.on("unhandledRejection", (reason) => fail(reason, log));
}

function fail(error: unknown, log: Logger): never {
  const code = error instanceof KvdError ? error.code : null;
  if (error instanceof KvdError && code === "E_USAGE") {
    output.write(`${error.message}\n`);
    if (error.hint !== null) output.write(`${error.hint}\n`);
    print(USAGE);
    return exit(EXIT_USAGE);
  }
  if (error instanceof KvdError && code === "E_VERIFY") {
    log.error(`error verifying flags, ${error.message}. See 'kvd --help'.`);
    if (error.hint !== null) log.error(error.hint);
  } else if (code !== "E_EXPLAINED") {
    const isBug = !isExpectedError(error);
    if (isBug) for (const line of stackOf(error)) log.error(line);
    log.critical(
      reasonOf(error),
      fieldsOf(error) ?? (isBug ? { code: "internal-error" } : { code: "fatal-error" }),
    );
  }
  return exit(EXIT_FAILURE);
}

/** Returns the stack frames of an error, for a bug report. */
function stackOf(error: unknown): readonly string[] {
  return error instanceof Error ? (error.stack ?? "").split("\n").slice(1) : [];
}

function exit(status: number): never {
  output.flush();
  process.exit(status);
}

function print(text: string): void {
  process.stdout.off("error", exitOnPrintError).once("error", exitOnPrintError).write(text);
}

function exitOnPrintError(error: NodeJS.ErrnoException): void {
  if (error.code === "EPIPE") exit(0); // the reader closed the pipe, as `head` does
  output.write(`${reasonOf(error)}\n`);
  exit(EXIT_FAILURE);
}
