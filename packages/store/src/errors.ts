// The errors of the v2 API, and the error for a corrupt snapshot.

/** The error codes of the v2 API, with their wire values. */
export const ErrorCode = {
  KeyNotFound: 100,
  CompareFailed: 101,
  NotAFile: 102,
  NoMorePeer: 103,
  NotADirectory: 104,
  KeyExists: 105,
  KeyIsPreserved: 106,
  RootReadOnly: 107,
  DirectoryNotEmpty: 108,
  ExistingPeerAddress: 109,
  Unauthorized: 110,
  ValueRequired: 200,
  PrevValueRequired: 201,
  TtlNotANumber: 202,
  IndexNotANumber: 203,
  ValueOrTtlRequired: 204,
  TimeoutNotANumber: 205,
  NameRequired: 206,
  IndexOrValueRequired: 207,
  IndexValueMutex: 208,
  InvalidField: 209,
  InvalidForm: 210,
  RefreshValue: 211,
  RefreshTtlRequired: 212,
  RaftInternal: 300,
  LeaderElect: 301,
  WatcherCleared: 400,
  EventIndexCleared: 401,
  StandbyInternal: 402,
  InvalidActiveSize: 403,
  InvalidRemoveDelay: 404,
  ClientInternal: 500,
} as const;

/** A v2 API error code. */
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode];

const MESSAGES: Readonly<Record<ErrorCode, string>> = {
  100: "Key not found",
  101: "Compare failed",
  102: "Not a file",
  103: "Reached the max number of peers in the cluster",
  104: "Not a directory",
  105: "Key already exists",
  106: "The prefix of given key is a keyword in etcd",
  107: "Root is read only",
  108: "Directory not empty",
  109: "Peer address has existed",
  110: "The request requires user authentication",
  200: "Value is Required in POST form",
  201: "PrevValue is Required in POST form",
  202: "The given TTL in POST form is not a number",
  203: "The given index in POST form is not a number",
  204: "Value or TTL is required in POST form",
  205: "The given timeout in POST form is not a number",
  206: "Name is required in POST form",
  207: "Index or value is required",
  208: "Index and value cannot both be specified",
  209: "Invalid field",
  210: "Invalid POST form",
  211: "Value provided on refresh",
  212: "A TTL must be provided on refresh",
  300: "Raft Internal Error",
  301: "During Leader Election",
  400: "watcher is cleared due to etcd recovery",
  401: "The event in requested index is outdated and cleared",
  402: "Standby Internal Error",
  403: "Invalid active size",
  404: "Standby remove delay",
  500: "Client Internal Error",
};

/** Returns etcd's `message` for a code. */
export function messageOf(code: ErrorCode): string {
  return MESSAGES[code];
}

const DEFAULT_STATUS = 400;
const STATUSES: ReadonlyMap<ErrorCode, number> = new Map([
  [ErrorCode.KeyNotFound, 404],
  [ErrorCode.CompareFailed, 412],
  [ErrorCode.NotAFile, 403],
  [ErrorCode.KeyExists, 412],
  [ErrorCode.DirectoryNotEmpty, 403],
  [ErrorCode.Unauthorized, 401],
  [ErrorCode.RaftInternal, 500],
  [ErrorCode.LeaderElect, 500],
]);

/** Returns etcd's HTTP status for a code. */
export function statusOf(code: ErrorCode): number {
  return STATUSES.get(code) ?? DEFAULT_STATUS;
}

/** `stackTraceLimit` is specific to V8. Setting it in other engines is harmless. */
const engine: { stackTraceLimit?: number | undefined } = Error;

/**
 * A v2 API error. `index` is the store index at the time of the error, or 0 if the store was not consulted.
 * Paths in `etcdCause` include the namespace.
 */
export class EtcdError extends Error {
  override readonly name = "EtcdError";
  readonly errorCode: ErrorCode;
  /** The detail that etcd returns as `cause`, usually a key. It may be empty. */
  readonly etcdCause: string;
  readonly index: number;

  constructor(errorCode: ErrorCode, etcdCause: string, index: number) {
    // These errors are routine, and capturing a stack trace would cost more than the request itself.
    const { stackTraceLimit } = engine;
    engine.stackTraceLimit = 0;
    super(MESSAGES[errorCode]);
    engine.stackTraceLimit = stackTraceLimit;
    this.errorCode = errorCode;
    this.etcdCause = etcdCause;
    this.index = index;
  }
}

/** `E_SYNTAX`: invalid JSON. `E_SHAPE`: valid JSON that is not a store. `E_DEPTH`: nested too deeply. */
export type StoreDataErrorCode = "E_SYNTAX" | "E_SHAPE" | "E_DEPTH";

/** Thrown if a snapshot cannot be parsed. The store is left unchanged. */
export class StoreDataError extends Error {
  override readonly name = "StoreDataError";
  readonly code: StoreDataErrorCode;
  /** The byte offset of the error in the snapshot. */
  readonly offset: number;

  constructor(code: StoreDataErrorCode, message: string, offset: number) {
    super(`${message} at byte ${offset}`);
    this.code = code;
    this.offset = offset;
  }
}
