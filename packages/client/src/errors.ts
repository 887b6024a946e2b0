// The client's errors. EtcdError is an error response from the server, and ClientError means that there was
// no usable response. The error table is duplicated here so that the client does not depend on server code. A
// kvd test checks that the two tables match.
//
//   the server's own error, or a limit that all members enforce     permanent
//   no response, 5xx, 408, 429, or `refreshCredentials` failed      temporary
//   a TLS error, a proxy's page, or an outdated password            temporary if the same setup has worked before
//
// On first contact, the last kind indicates a misconfiguration. The requester knows the history and marks the error.

import { brand, shared } from "./runtime/brand.ts";

/** The reason for a {@link ClientError}. These codes are stable. */
export type ClientErrorCode =
  /** An option or argument is invalid. */
  | "E_CONFIG"
  /** No endpoint was reachable: connection refused, no route, or DNS failure. */
  | "E_UNREACHABLE"
  /** The TLS handshake failed. */
  | "E_TLS"
  /** No response arrived within `timeoutMs`. */
  | "E_TIMEOUT"
  /** The connection broke after the request may have been sent. */
  | "E_CONNECTION"
  /** The response is not a valid v2 API response. */
  | "E_BAD_RESPONSE"
  /** The response exceeds `responseLimitBytes`. */
  | "E_TOO_LARGE"
  /** The endpoint list is empty, or the cluster advertises no client URL. */
  | "E_NO_ENDPOINTS"
  /** The client was closed. */
  | "E_CLOSED"
  /** A recipe lost its key, because the TTL expired or the key was deleted. */
  | "E_LOST"
  /** Another client overwrote a registration's key. */
  | "E_TAKEN"
  /** The value of a typed key does not match its schema. */
  | "E_INVALID_VALUE"
  /** An update does not say whether to keep, replace or remove its key's TTL or lease. */
  | "E_HAS_EXPIRY"
  /** A check that the function of `transact` added has failed, such as that of a lost lock. */
  | "E_CHECK_FAILED"
  /** A counter's key does not contain a counter value. */
  | "E_NOT_A_COUNTER"
  /** The outcome of a write cannot be determined, because the server has cleared that part of its history. */
  | "E_HISTORY_CLEARED";

/** A failed attempt on one endpoint. */
export interface Attempt {
  /** The endpoint's scheme, host and port. */
  readonly endpoint: string;
  /** Why the attempt failed. `E_STATUS` means that the endpoint returned a 5xx status. */
  readonly code: ClientErrorCode | "E_STATUS";
  /** A human-readable description, which may include the endpoint. */
  readonly message: string;
  /** The HTTP status, or null if there was no response. */
  readonly status: number | null;
}

/**
 * The alert that etcd 3 sends while its certificate files are being replaced. It reads them for each
 * connection.
 */
const FAILED_AT_SERVER = /alert internal error/;

/** Errors that {@link markTransient} has marked. */
const transient = shared("transientErrors", new WeakSet<KvError>());

/** The base class of {@link ClientError} and {@link EtcdError}. */
export abstract class KvError extends Error {
  static {
    brand(this, "KvError");
  }

  /** True if the server may have applied the request anyway. */
  abstract readonly outcomeUnknown: boolean;
  /** The failed attempts, in order. */
  abstract readonly attempts: readonly Attempt[];
  /** The key as passed to the call, or null if the call had no key. */
  abstract readonly key: string | null;

  /**
   * True if the same call may succeed later, because the cluster was unreachable, overloaded or without a leader.
   * Check `outcomeUnknown` before you repeat a write.
   */
  abstract get isTemporary(): boolean;
}

/** An error that did not come from the server, such as a timeout. Branch on `code`, never on the message. */
export class ClientError extends KvError {
  static {
    brand(this, "ClientError");
  }

  override readonly name = "ClientError";
  /** The stable error code. */
  readonly code: ClientErrorCode;
  /**
   * True if the server may have applied the request anyway: the write's deadline has passed, or the server cannot
   * recognize a repeat.
   */
  readonly outcomeUnknown: boolean;
  /** The failed attempts, in order. Empty if the error occurred before any request was sent. */
  readonly attempts: readonly Attempt[];
  /** The key as passed to the call, or null if the call had no key. */
  readonly key: string | null;

  constructor(
    code: ClientErrorCode,
    message: string,
    options: {
      outcomeUnknown?: boolean;
      attempts?: readonly Attempt[];
      key?: string | null | undefined;
      cause?: unknown;
    } = {},
  ) {
    super(message, { cause: options.cause });
    this.key = options.key ?? null;
    this.code = code;
    this.outcomeUnknown = options.outcomeUnknown ?? false;
    this.attempts = options.attempts ?? [];
  }

  /** See {@link KvError.isTemporary}. */
  get isTemporary(): boolean {
    const status = this.attempts.at(-1)?.status ?? 0;
    if (transient.has(this) || isThrottling(status)) return true;
    if (this.code === "E_TLS") return FAILED_AT_SERVER.test(this.message);
    // A 5xx without an etcd error body comes from a proxy that cannot reach any member.
    if (this.code === "E_BAD_RESPONSE") return status >= 500 && !isUnsupported(this.attempts);
    return this.code === "E_UNREACHABLE" || this.code === "E_TIMEOUT" || this.code === "E_CONNECTION";
  }

  /** Formats the error, including its key. */
  override toString(): string {
    return `${this.name}: ${withDetail(this.message, this.key)}`;
  }
}

/** Constructor arguments for {@link EtcdError}, which documents each field. */
export interface EtcdErrorFields {
  readonly errorCode: number | null;
  readonly message: string;
  readonly etcdCause: string;
  readonly index: number | null;
  readonly status: number;
  readonly endpoint: string;
  readonly attempts: readonly Attempt[];
  readonly key?: string | null | undefined;
  readonly rejection?: string | undefined;
  /** Default: true for a 5xx status without a `rejection`, and for error 607. */
  readonly outcomeUnknown?: boolean | undefined;
}

/**
 * An error response from the server. `message` is the server's text, and `toString` adds its cause. The message of
 * error 300 always includes the cause.
 */
export class EtcdError extends KvError {
  static {
    brand(this, "EtcdError");
  }

  override readonly name = "EtcdError";
  /** A code from {@link EtcdErrorCode}, or null for APIs that have no codes (members, stats, auth). */
  readonly errorCode: number | null;
  /** The server's `cause` field, usually a key. Empty if the server sent none. */
  readonly etcdCause: string;
  /** The store index when the error occurred, or null for APIs that have no codes. */
  readonly index: number | null;
  /** The HTTP status. */
  readonly status: number;
  /** True if the write may have been applied or may still be, as with error 300 after a quorum loss. */
  readonly outcomeUnknown: boolean;
  /**
   * Why kvd rejected the request without applying it. `memory`, `quota` and `leases` last until capacity is freed;
   * `overloaded` and `unavailable` are temporary. It is absent for other errors, and with etcd or kvd 1.0.
   */
  declare readonly rejection?: string;
  /** @internal Advice from the client, which appears when the error is logged or converted to a string. */
  declare hint?: string;
  /** The endpoint that returned the error. */
  readonly endpoint: string;
  /** The failed attempts, in order. Includes this response if its status is 5xx. */
  readonly attempts: readonly Attempt[];
  /** The key as passed to the call, or null if the call had no key. */
  readonly key: string | null;

  constructor(fields: EtcdErrorFields) {
    super(withDetail(fields.message, fields.etcdCause));
    // V8 formats the stack trace when it is first read, which must happen while the message has the cause. A
    // missing key skips that work, because `find` discards the error.
    if (fields.errorCode !== EtcdErrorCode.KeyNotFound) void this.stack;
    this.message = fields.message;
    this.key = fields.key ?? null;
    this.errorCode = fields.errorCode;
    this.etcdCause = fields.etcdCause;
    this.index = fields.index;
    this.status = fields.status;
    if (fields.rejection !== undefined) this.rejection = fields.rejection;
    const isDefinite = fields.rejection !== undefined || fields.errorCode === EtcdErrorCode.NotImplemented;
    const isForgotten = fields.errorCode === EtcdErrorCode.OutcomeForgotten;
    this.outcomeUnknown = fields.outcomeUnknown ?? (isForgotten || (fields.status >= 500 && !isDefinite));
    this.endpoint = fields.endpoint;
    this.attempts = fields.attempts;
  }

  /** See {@link KvError.isTemporary}. */
  get isTemporary(): boolean {
    if (this.rejection !== undefined)
      return this.rejection === "overloaded" || this.rejection === "unavailable";
    return transient.has(this) || isThrottling(this.status) || this.outcomeUnknown;
  }

  /** Formats the error, including its cause and key. */
  override toString(): string {
    const text = `${this.name}: ${withDetail(withDetail(this.message, this.etcdCause), this.key)}`;
    return this.hint === undefined ? text : `${text}; ${this.hint}`;
  }
}

/** Marks an error as temporary, if its code alone does not show that. */
export function markTransient<E extends KvError>(error: E): E {
  transient.add(error);
  return error;
}

/** Returns whether every endpoint rejected the request with status 501, as a read-only proxy does for writes. */
export function isUnsupported(attempts: readonly Attempt[]): boolean {
  return attempts.every(({ status }) => status === 501);
}

/** Returns whether an HTTP status asks the client to try again later. */
export function isThrottling(status: number): boolean {
  return status === 408 || status === 429;
}

/** Appends a key or cause for display. `message` itself stays unchanged for programs that compare it. */
function withDetail(message: string, detail: string | null): string {
  return detail === null || message.includes(detail) ? message : `${message} (${detail})`;
}

/** An entry in {@link ERROR_TABLE}. */
export interface ErrorTableRow {
  /** The `errorCode` field of the response. */
  readonly errorCode: number;
  /** The HTTP status that accompanies the code. */
  readonly status: number;
  /** The server's constant message for the code. Details are in `etcdCause`. */
  readonly message: string;
}

/** The error codes that applications commonly handle. */
export const EtcdErrorCode = {
  KeyNotFound: 100,
  CompareFailed: 101,
  NotFile: 102,
  NotDirectory: 104,
  KeyExists: 105,
  RootReadOnly: 107,
  DirectoryNotEmpty: 108,
  Unauthorized: 110,
  RaftInternal: 300,
  EventIndexCleared: 401,
  FeatureLevelTooLow: 600,
  LeaseNotFound: 601,
  LimitExceeded: 602,
  DirectoryChanged: 603,
  NotLeader: 604,
  NotImplemented: 605,
  WriteIdInUse: 606,
  OutcomeForgotten: 607,
} as const;

/** Returns whether `error` is an EtcdError with one of `codes`. */
export function isCode(error: unknown, ...codes: readonly number[]): error is EtcdError {
  return error instanceof EtcdError && error.errorCode !== null && codes.includes(error.errorCode);
}

/** Every v2 API error code with its HTTP status and message, sorted by code. */
export const ERROR_TABLE: readonly ErrorTableRow[] = [
  { errorCode: 100, status: 404, message: "Key not found" },
  { errorCode: 101, status: 412, message: "Compare failed" },
  { errorCode: 102, status: 403, message: "Not a file" },
  { errorCode: 103, status: 400, message: "Reached the max number of peers in the cluster" },
  { errorCode: 104, status: 400, message: "Not a directory" },
  { errorCode: 105, status: 412, message: "Key already exists" },
  { errorCode: 106, status: 400, message: "The prefix of given key is a keyword in etcd" },
  { errorCode: 107, status: 400, message: "Root is read only" },
  { errorCode: 108, status: 403, message: "Directory not empty" },
  { errorCode: 109, status: 400, message: "Peer address has existed" },
  { errorCode: 110, status: 401, message: "The request requires user authentication" },
  { errorCode: 200, status: 400, message: "Value is Required in POST form" },
  { errorCode: 201, status: 400, message: "PrevValue is Required in POST form" },
  { errorCode: 202, status: 400, message: "The given TTL in POST form is not a number" },
  { errorCode: 203, status: 400, message: "The given index in POST form is not a number" },
  { errorCode: 204, status: 400, message: "Value or TTL is required in POST form" },
  { errorCode: 205, status: 400, message: "The given timeout in POST form is not a number" },
  { errorCode: 206, status: 400, message: "Name is required in POST form" },
  { errorCode: 207, status: 400, message: "Index or value is required" },
  { errorCode: 208, status: 400, message: "Index and value cannot both be specified" },
  { errorCode: 209, status: 400, message: "Invalid field" },
  { errorCode: 210, status: 400, message: "Invalid POST form" },
  { errorCode: 211, status: 400, message: "Value provided on refresh" },
  { errorCode: 212, status: 400, message: "A TTL must be provided on refresh" },
  { errorCode: 300, status: 500, message: "Raft Internal Error" },
  { errorCode: 301, status: 500, message: "During Leader Election" },
  { errorCode: 400, status: 400, message: "watcher is cleared due to etcd recovery" },
  { errorCode: 401, status: 400, message: "The event in requested index is outdated and cleared" },
  { errorCode: 402, status: 400, message: "Standby Internal Error" },
  { errorCode: 403, status: 400, message: "Invalid active size" },
  { errorCode: 404, status: 400, message: "Standby remove delay" },
  { errorCode: 500, status: 400, message: "Client Internal Error" },
];
