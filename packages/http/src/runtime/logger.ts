// The logger interface of the libraries. kvd's implementation prints etcd's line format. Messages are constant
// and carry their data in fields, except for the lines that scripts wait for, which keep etcd's exact text.

/** Structured data attached to a log message. It never includes a key's value or a credential. */
export type LogFields = Readonly<Record<string, string | number | boolean | null>>;

/** A structured logger. A child's `pkg` field names the component, as in etcd's log output. */
export interface Logger {
  /** Details for developers. */
  debug(message: string, fields?: LogFields): void;
  /** A state change that is of interest to operators. */
  info(message: string, fields?: LogFields): void;
  /** An event that operators wait for, such as readiness or a new leader. */
  notice(message: string, fields?: LogFields): void;
  /** A problem to investigate if it repeats. */
  warn(message: string, fields?: LogFields): void;
  /** A problem that requires operator action. */
  error(message: string, fields?: LogFields): void;
  /** Returns a logger that adds `fields` to every message. */
  child(fields: LogFields): Logger;
}

/** The default logger. It writes warnings and errors to stderr and discards everything else. */
export const warningsOnly: Logger = {
  debug() {},
  info() {},
  notice() {},
  warn: toStandardError,
  error: toStandardError,
  child: () => warningsOnly,
};

function toStandardError(message: string, fields: LogFields = {}): void {
  const pairs = Object.entries(fields).map(([name, value]) => ` ${name}=${JSON.stringify(value)}`);
  // A write to process.stderr would crash the process if the reader has gone. The console ignores such
  // errors.
  // oxlint-disable-next-line no-console -- see above
  console.error(`kv: ${message}${pairs.join("")}`);
}
