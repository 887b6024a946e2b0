// The limits of transactions and leases that are checked before a request enters the raft log.

import { ErrorCode, EtcdError, type Transaction } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import { KvError, KvErrorCode } from "../../errors/kv-error.ts";
import { expandedPathBytes } from "../write-cost.ts";
import { KEY_MAX_BYTES } from "../v2/validate-request.ts";
import { KEY_TTL_MAX } from "./txn-request.ts";
import { RECURSIVE_DELETES_MAX, TXN_ITEMS_MAX, TXN_MAX_BYTES } from "./txn-size.ts";

/** The longest TTL of a lease in seconds: 24 hours. */
const LEASE_TTL_MAX = 86_400;

/** The format of a lease ID. */
export const LEASE_ID: RegExp = /^[0-9a-f]{16}$/;

/** @throws {KvError} 602 if a transaction has too many checks, reads or writes. */
export function checkItemCount(part: string, count: number): void {
  if (count > TXN_ITEMS_MAX) throw limitExceeded(`a transaction can have at most ${TXN_ITEMS_MAX} ${part}`);
}

/** @throws {KvError | EtcdError} 602 if the transaction exceeds a limit, or 209 if a field is invalid. */
export function checkTxnLimits({ checks, reads, writes }: Omit<Transaction, "time">): void {
  checkItemCount("checks", checks.length);
  checkItemCount("reads", reads.length);
  checkItemCount("writes", writes.length);
  let units = 0;
  let pathBytes = 0;
  let recursiveDeletes = 0;
  for (const { path, value } of checks) units += path.length + (value?.length ?? 0);
  for (const { op, path, value, ttl, lease, recursive } of writes) {
    units += path.length + value.length;
    pathBytes += expandedPathBytes(cleanPath(path));
    if (op === "delete" && recursive) recursiveDeletes++;
    if (!Number.isInteger(ttl) || ttl < 0) throw invalid("ttl must be a whole number of seconds");
    if (ttl > KEY_TTL_MAX) throw limitExceeded(`the ttl of a key can be at most ${KEY_TTL_MAX} seconds`);
    if (lease !== null && !LEASE_ID.test(lease)) throw invalid("a lease ID has 16 lower-case hex digits");
    if (lease !== null && ttl !== 0) throw invalid("a key can have a ttl or a lease, not both");
  }
  if (recursiveDeletes > RECURSIVE_DELETES_MAX)
    throw limitExceeded(`a transaction can have at most ${RECURSIVE_DELETES_MAX} recursive deletes`);
  if (units > TXN_MAX_BYTES) throw limitExceeded(`a transaction can have at most ${TXN_MAX_BYTES} bytes`);
  if (pathBytes > KEY_MAX_BYTES)
    throw limitExceeded(`the paths of all levels of the written keys exceed ${KEY_MAX_BYTES} bytes`);
}

/** @throws {KvError | EtcdError} 602 if a lease's TTL is too long, or 209 if it is not a positive integer. */
export function checkLeaseTtl(ttl: number): void {
  if (!Number.isInteger(ttl) || ttl < 1) throw invalid("ttl must be a whole number of seconds, at least 1");
  if (ttl > LEASE_TTL_MAX) throw limitExceeded(`the ttl of a lease can be at most ${LEASE_TTL_MAX} seconds`);
}

function limitExceeded(cause: string): KvError {
  return new KvError(KvErrorCode.LimitExceeded, cause);
}

function invalid(cause: string): EtcdError {
  return new EtcdError(ErrorCode.InvalidField, cause, 0);
}
