// Fake admin hooks for handler tests.

import type { AdminHooks } from "../../../src/http/admin/admin-hooks.ts";

/** Returns hooks that accept the levels INFO and DEBUG and record them in `levels`. */
export function fakeProcess(levels: string[] = []): AdminHooks {
  return {
    commandLine: ["kvd", "--name", "<one>"],
    fileDescriptorLimit: 1024,
    memory: () => ({ heapUsed: 1 }),
    metrics: () => Promise.resolve("# HELP one One.\n"),
    setLogLevel: (word) => {
      const level = word.toUpperCase();
      if (level !== "INFO" && level !== "DEBUG") return null;
      levels.push(level);
      return level;
    },
  };
}
