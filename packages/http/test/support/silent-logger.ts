// A no-op logger for tests.

import type { Logger } from "../../src/runtime/logger.ts";

const nothing = (): void => undefined;

/** Discards all messages. */
export const silentLogger: Logger = {
  debug: nothing,
  info: nothing,
  notice: nothing,
  warn: nothing,
  error: nothing,
  child: () => silentLogger,
};
