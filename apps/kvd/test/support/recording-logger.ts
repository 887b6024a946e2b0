// A logger for tests that records one line per message.

import type { LogFields } from "@kv/server";
import type { Logger } from "../../src/log/logger.ts";

/**
 * Appends each message to `lines` as `W text`. If the message has a code, its fields follow as in kvd's output:
 * `W text [code=slow-fsync count=3]`. Child loggers share the array.
 */
export function recordingLogger(lines: string[]): Logger {
  const at =
    (level: string) =>
    (message: string, fields: LogFields = {}) => {
      const pairs = Object.entries(fields).map(([name, value]) => `${name}=${String(value)}`);
      lines.push(`${level} ${message}${"code" in fields ? ` [${pairs.join(" ")}]` : ""}`);
    };
  const logger: Logger = {
    debug: at("D"),
    info: at("I"),
    notice: at("N"),
    warn: at("W"),
    error: at("E"),
    critical: at("C"),
    isPrinted: () => true,
    child: () => logger,
  };
  return logger;
}

/** The fields of the recorded lines that have a code: `code=slow-fsync count=3`. */
export function coded(lines: readonly string[]): readonly string[] {
  return lines.flatMap((line) => / \[(code=.*)\]$/.exec(line)?.[1] ?? []);
}
