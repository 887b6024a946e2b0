// The entry that each running gateway writes to etcd.

import { randomBytes } from "node:crypto";
import { parseFields } from "./write/operation-record.ts";

const LEASE_BITS = 62;

/** A gateway's identity as clients see it. */
export interface RegistryOptions {
  readonly name: string;
  readonly clientUrls: readonly string[];
}

/** The value of a registry key. */
export interface RegistryEntry extends RegistryOptions {
  /** The revision of the hold that the gateway has acknowledged, or 0 for none. */
  readonly heldAt: number;
}

/** Parses an entry. Returns null if it is malformed. */
export function parseEntry(text: string): RegistryEntry | null {
  const { name, clientUrls, heldAt } = parseFields(text);
  if (typeof name !== "string" || !Array.isArray(clientUrls)) return null;
  const urls = clientUrls.filter((url) => typeof url === "string");
  return { name, clientUrls: urls, heldAt: typeof heldAt === "number" ? heldAt : 0 };
}

/** Reports whether an entry's gateway understands the operation records of a transaction. */
export function replaysTransactions(text: string): boolean {
  return parseFields(text)["txn"] === true;
}

/** Returns a random, nonzero lease ID. */
export function randomLease(): bigint {
  return BigInt.asUintN(LEASE_BITS, randomBytes(8).readBigUInt64BE()) | 1n;
}
