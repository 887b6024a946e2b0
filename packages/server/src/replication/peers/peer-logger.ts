// Adds member names to the log messages of the transport, which knows only IDs.

import type { Logger as TransportLogger, LogFields } from "@kv/rafthttp";

/** Wraps a logger to format the `peer` field as `name (id)` if the member has a name. */
export function withNames(logger: TransportLogger, nameOf: (id: string) => string): TransportLogger {
  const named = (fields: LogFields = {}): LogFields => {
    const { peer, ...others } = fields;
    const name = typeof peer === "string" ? nameOf(peer) : "";
    return name === "" ? fields : { peer: `${name} (${peer})`, ...others };
  };
  return {
    debug: (message, fields) => logger.debug(message, fields),
    info: (message, fields) => logger.info(message, named(fields)),
    warn: (message, fields) => logger.warn(message, named(fields)),
    error: (message, fields) => logger.error(message, named(fields)),
  };
}
