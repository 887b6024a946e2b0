// A logger whose output tests can inspect.

import type { LogFields, Logger } from "../../src/runtime/logger.ts";

/** Records lines as `pkg: message`. A message that has a code is followed by `[code=… field=…]`. */
export function rememberingLogger(lines: string[], pkg = ""): Logger {
  const log = (message: string, fields: LogFields = {}): void => {
    const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
    lines.push(`${pkg}: ${message}${"code" in fields ? ` [${pairs.join(" ")}]` : ""}`);
  };
  return {
    debug: log,
    info: log,
    notice: log,
    warn: log,
    error: log,
    child: (fields) => rememberingLogger(lines, String(fields["pkg"] ?? pkg)),
  };
}
