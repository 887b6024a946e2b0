// Adapts the program's logger to the one that the transport, the listener and the WAL use, and replaces the raft
// IDs in their fields with members' names.

import type { LogFields, Logger } from "@kv/http";
import type { MemberRecord } from "@kv/raft/replica";

/**
 * A destination for log output. Each method is called with a constant message and an object of fields, as
 * `console` and winston take them. A pino logger gets the fields first.
 */
export type ReplicaLogger = Readonly<
  Record<"debug" | "info" | "warn" | "error", (message: string, fields?: LogFields) => void>
>;

/** pino documents this property of its loggers. It would drop fields that follow the message. */
const PINO = Symbol.for("pino.serializers");

/** The fields in which the transport logs a raft ID. */
const ID_FIELDS = ["peer", "from", "to"];

/** The logger of one member. It adds the member's name to every message, in the field `member`. */
export class MemberLogger implements Logger {
  readonly #destination: ReplicaLogger;
  readonly #fields: LogFields;
  /** Names by raft ID. It keeps removed members, which the transport may still mention. */
  readonly #names: Map<unknown, string>;

  constructor(destination: ReplicaLogger, fields: LogFields, names: Map<unknown, string> = new Map()) {
    this.#destination = destination;
    this.#fields = fields;
    this.#names = names;
  }

  /** Logs these members by name from now on. */
  addNames(members: readonly MemberRecord[]): void {
    for (const { nodeId, id } of members) this.#names.set(nodeId, id);
  }

  debug(message: string, fields?: LogFields): void {
    this.#write("debug", message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#write("info", message, fields);
  }

  notice(message: string, fields?: LogFields): void {
    this.#write("info", message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#write("warn", message, fields);
  }

  error(message: string, fields?: LogFields): void {
    this.#write("error", message, fields);
  }

  child(fields: LogFields): Logger {
    return new MemberLogger(this.#destination, { ...this.#fields, ...fields }, this.#names);
  }

  #write(level: keyof ReplicaLogger, message: string, fields: LogFields = {}): void {
    const named = { ...this.#fields, ...fields };
    for (const field of ID_FIELDS) {
      const name = this.#names.get(named[field]);
      if (name !== undefined) named[field] = name;
    }
    const destination = this.#destination;
    if (PINO in destination) Reflect.apply(destination[level], destination, [named, message]);
    else destination[level](message, named);
  }
}
