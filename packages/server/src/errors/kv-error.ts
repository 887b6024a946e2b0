// The errors that the /kv/ API adds to those of the v2 API.

import { UPGRADE_COMMAND } from "./upgrade-advice.ts";

/** The error codes of the /kv/ API, with their wire values. */
export const KvErrorCode = {
  LevelTooLow: 600,
  LeaseNotFound: 601,
  LimitExceeded: 602,
  DirectoryChanged: 603,
  NotLeader: 604,
  Unsupported: 605,
  WriteIdInUse: 606,
  OutcomeForgotten: 607,
} as const;

/** A /kv/ API error code. */
export type KvErrorCode = (typeof KvErrorCode)[keyof typeof KvErrorCode];

const DETAILS: Readonly<Record<KvErrorCode, { readonly status: number; readonly message: string }>> = {
  600: { status: 409, message: `The feature level is too low; raise it with ${UPGRADE_COMMAND}` },
  601: { status: 404, message: "Lease not found" },
  602: { status: 413, message: "Limit exceeded" },
  603: { status: 412, message: "The directory has changed" },
  604: { status: 409, message: "Not the leader" },
  605: { status: 501, message: "Not supported by this server" },
  606: { status: 422, message: "The write ID belongs to another request" },
  607: { status: 410, message: "The cluster no longer knows the outcome of this write ID" },
};

/** A /kv/ API error. It has the fields of `EtcdError`, whose set of codes is closed. */
export class KvError extends Error {
  override readonly name = "KvError";
  readonly errorCode: KvErrorCode;
  /** The detail that is returned as `cause`. It may be empty. */
  readonly etcdCause: string;
  /** The store index at the time of the error, or 0 if the store was not consulted. */
  readonly index: number;
  /** The HTTP status. */
  readonly status: number;

  constructor(errorCode: KvErrorCode, etcdCause: string, index: number = 0) {
    super(DETAILS[errorCode].message);
    this.errorCode = errorCode;
    this.etcdCause = etcdCause;
    this.index = index;
    this.status = DETAILS[errorCode].status;
  }
}
