// Parses the body of POST /kv/txn into a transaction on store paths.

import type { Transaction, TxnCheck, TxnWrite } from "@kv/store";
import { z } from "zod";
import { checkItemCount, LEASE_ID } from "../../entries/txn/txn-limits.ts";
import { TXN_ITEMS_MAX } from "../../entries/txn/txn-size.ts";
import { keyFields, keyOf, storePath, valueFields, valueOf } from "../routing/coding.ts";
import { invalidField } from "../routing/params.ts";

const index = z.int().nonnegative().optional();

const check = z.strictObject({
  ...keyFields,
  exists: z.boolean().optional(),
  ...valueFields,
  modifiedIndex: index,
  createdIndex: index,
});

const write = z.discriminatedUnion("op", [
  z.strictObject({
    op: z.enum(["set", "append"]),
    ...keyFields,
    ...valueFields,
    ttl: z.int().positive().optional(),
    lease: z.string().regex(LEASE_ID, "expected 16 lower-case hex digits").optional(),
  }),
  z.strictObject({ op: z.literal("delete"), ...keyFields, recursive: z.boolean().optional() }),
]);

/** The body of POST /kv/txn. Its writes have no `owner` yet. */
export const txnBody: z.ZodType<Omit<Transaction, "time">> = z
  .strictObject({
    checks: listOf("checks", check),
    reads: listOf("reads", z.strictObject(keyFields)),
    writes: listOf("writes", write),
  })
  .transform(({ checks, reads, writes }) => ({
    checks: checks.map(checkOf),
    reads: reads.map((read) => storePath(keyOf(read))),
    writes: writes.map(writeOf),
  }));

/** Checks the length first, because zod would validate every item of an overlong list. */
function listOf<Item>(part: string, item: z.ZodType<Item>): z.ZodType<Item[]> {
  const limited = (list: unknown): unknown => {
    if (Array.isArray(list)) checkItemCount(part, list.length);
    return list;
  };
  return z.preprocess(limited, z.array(item).max(TXN_ITEMS_MAX)).default(() => []);
}

function checkOf(fields: z.infer<typeof check>, position: number): TxnCheck {
  const { exists = null, modifiedIndex = null, createdIndex = null } = fields;
  const value = valueOf(fields);
  // Such a check would always hold, so a field that is undefined in the client would silently remove the condition.
  if ((exists ?? value ?? modifiedIndex ?? createdIndex) === null)
    throw invalidField(`checks[${position}]: expected exists, value, modifiedIndex or createdIndex`);
  return { path: storePath(keyOf(fields)), exists, value, modifiedIndex, createdIndex };
}

function writeOf(fields: z.infer<typeof write>, position: number): TxnWrite {
  const path = storePath(keyOf(fields));
  if (fields.op === "delete")
    return {
      op: "delete",
      path,
      value: "",
      ttl: 0,
      lease: null,
      owner: null,
      recursive: fields.recursive ?? false,
    };
  const { op, ttl = 0, lease = null } = fields;
  const value = valueOf(fields);
  if (value === null) throw invalidField(`writes[${position}]: expected value or valueBase64`);
  return { op, path, value, ttl, lease, owner: null, recursive: false };
}
