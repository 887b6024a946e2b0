// Errors that stop a member. Client errors are `EtcdError`; rejected membership changes are `MemberError`.

import type { LogFields } from "@kv/http";
import { messageOf } from "@kv/shared/error-message";

/** The category of a {@link StartError}. Its `fields.code` names the exact cause. */
export type StartErrorCode =
  | "E_CLUSTER_CONFIG"
  | "E_DATA_DIR"
  | "E_JOIN"
  | "E_BOOTSTRAPPED"
  | "E_LOG"
  | "E_V3_DATA"
  | "E_SNAPSHOT"
  | "E_VERSION";

/** The details of an error, to be logged with its message. The troubleshooting page explains each `code`. */
export type ErrorFields = LogFields & { readonly code: string };

/** The member cannot start. If etcd rejects the same situation, the message is etcd's. */
export class StartError extends Error {
  override readonly name = "StartError";
  readonly code: StartErrorCode;
  /** For example `{ code: "wal-left-behind", walDir: "/wal", found: "/data/member/wal" }`. */
  readonly fields: ErrorFields;

  constructor(
    code: StartErrorCode,
    message: string,
    options: { cause?: unknown; fields?: ErrorFields } = {},
  ) {
    super(message, options);
    this.code = code;
    this.fields = options.fields ?? { code: "start-failed" };
  }
}

/** The cluster has committed state that this member cannot follow. Fatal, because the replicas would diverge. */
export class ClusterDataError extends Error {
  override readonly name = "ClusterDataError";
  /** Marks the error as expected, so that kvd prints no stack trace. */
  readonly code = "E_CLUSTER_DATA";
  readonly fields: ErrorFields;

  constructor(message: string, fields: ErrorFields) {
    super(message);
    this.fields = fields;
  }
}

/** Joins the messages of an error and its causes, outermost first. Skips a cause that is already quoted. */
export function reasonOf(error: unknown): string {
  const chain = new Set<unknown>([error]);
  let reason = "";
  for (const link of chain) {
    const text = messageOf(link);
    if (!reason.includes(text)) reason += reason === "" ? text : `: ${text}`;
    if (link instanceof Error && link.cause !== undefined) chain.add(link.cause);
  }
  return reason;
}
