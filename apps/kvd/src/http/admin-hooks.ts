// Supplies the process-level data for /metrics, /debug/vars and /config/local/log.

import process from "node:process";
import type { AdminHooks } from "@kv/server";
import { withoutSecrets } from "../config/secrets.ts";
import { fileDescriptorLimit } from "../process/fd-limit.ts";
import { levelName, parseLevel } from "../log/logger.ts";
import type { RootLogger } from "../log/logger.ts";

/** Creates the hooks for this process. `page` renders the metrics. */
export function adminHooks(logger: RootLogger, page: { readonly text: () => Promise<string> }): AdminHooks {
  return {
    metrics: () => page.text(),
    commandLine: [process.argv0, ...withoutSecrets(process.argv.slice(2))],
    fileDescriptorLimit: fileDescriptorLimit(),
    memory: () => ({ ...process.memoryUsage() }),
    setLogLevel(word) {
      const level = parseLevel(word);
      if (level === null) return null;
      logger.setLevel(level);
      return levelName(level);
    },
  };
}
