// The log of the transport, which knows members by their ids alone: people know them by name.

import type { Logger as TransportLogger, LogFields } from "@kv/rafthttp";

/** Puts the name of a member behind its id, where it has one. */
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
