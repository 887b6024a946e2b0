// `lease grant|renew|revoke|list`, and the write for `set --lease`.

import { EtcdErrorCode } from "@kv/client";
import type { Client, KeyResult, RequestOptions, Value } from "@kv/client";
import { LONGEST_TIMER_MS } from "@kv/shared/timer";
import { parseSeconds } from "../flags/flags.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import type { Conditions } from "../tree/moved-key.ts";
import { ownerFlag } from "../cli/arguments.ts";
import type { Call, Command, CommandGroup } from "../cli/command.ts";
import { createRetrier } from "../dump/bulk.ts";

/** The fraction of the TTL after which an unrenewed lease is presumed lost, as in @kv/client. */
const DEADLINE_FRACTION = 0.8;

const grant: Command = {
  name: "grant",
  usage: "TTL",
  summary: "create a lease that expires after TTL, and print its ID",
  example: "kvctl lease grant 30s",
  hasJson: true,
  flags: [],
  run: async (call) => {
    const ttl = parseSeconds(call.words[0] ?? "");
    if (call.words.length !== 1 || ttl === null || ttl < 0)
      throw argumentError("expected a TTL in seconds, such as 30, 30s or 5m");
    call.printer.keepPromptsOffStdout();
    await using session = await call.connect({ writes: true });
    // A retry may grant a second lease, which has no keys and expires.
    const options = { json: { ttl }, idempotent: true, signal: session.signal };
    const lease = await session.client.request("POST", "/kv/leases", options);
    print(call, lease, cell(lease, "id"));
  },
};

const renew: Command = {
  name: "renew",
  usage: "ID",
  summary: "restart the TTL of a lease",
  example: "kvctl lease renew --forever 00000000000004d2",
  hasJson: true,
  flags: [
    { name: "forever", short: "f", kind: "boolean", help: "renew three times per TTL until interrupted" },
  ],
  run: async (call) => {
    const id = idArgument(call);
    const isForever = call.flags.has("forever");
    await using session = await call.connect({ writes: true, failsOver: isForever });
    let sentAtMs = 0;
    const send = (limits: RequestOptions): Promise<unknown> => {
      sentAtMs = performance.now();
      return session.client.request("POST", `/kv/leases/${id}/renew`, { idempotent: true, ...limits });
    };
    // Leases do not expire without a leader, so keep trying for as long as an outage lasts.
    const retry = createRetrier(Infinity);
    const lease = await retry(() => send({ signal: session.signal }));
    print(call, lease, `lease ${id} renewed for ${cell(lease, "ttl")} s`);
    if (!isForever) return;
    const { setTimeout: delay } = await import("node:timers/promises");
    // A v3 lease can last longer than the longest timer.
    const ttlMs = Math.min(Number(cell(lease, "ttl")) * 1_000, LONGEST_TIMER_MS);
    const msUntil = (fraction: number): number =>
      Math.max(0, sentAtMs + ttlMs * fraction - performance.now());
    for (;;) {
      let hasWarned = false;
      const deadline = setTimeout(() => {
        hasWarned = true;
        call.printer.note(`warning: lease ${id} was not renewed in time and may expire; retrying`);
      }, msUntil(DEADLINE_FRACTION));
      await delay(msUntil(1 / 3));
      // Extend the timeout with each attempt, so that a slow cluster's renewals are acknowledged.
      let attempts = 0;
      const renewed = retry(() => send({ timeoutMs: Math.min(call.globals.timeoutMs * ++attempts, ttlMs) }));
      await renewed.finally(() => clearTimeout(deadline));
      if (hasWarned) call.printer.note(`lease ${id} is being renewed again`);
    }
  },
};

const revoke: Command = {
  name: "revoke",
  usage: "[ID]",
  summary: "delete a lease, or all leases of --user, and their keys",
  example: "kvctl lease revoke 00000000000004d2",
  hasJson: true,
  flags: [{ name: "user", kind: "text", help: "revoke all leases of this user; requires root" }],
  run: async (call) => {
    const user = ownerFlag(call);
    if (user !== undefined) return revokeAll(call, user);
    const id = idArgument(call);
    await using session = await call.connect({ writes: true });
    const response = await session.client.request("DELETE", `/kv/leases/${id}`, { signal: session.signal });
    print(call, response, `lease ${id} revoked`);
  },
};

async function revokeAll(call: Call, user: string): Promise<void> {
  if (call.words.length > 0) throw argumentError("expected either a lease ID or --user");
  // Like a listing, this takes longer the more there is.
  await using session = await call.connect({ writes: true, lists: true });
  const path = `/kv/leases?user=${encodeURIComponent(user)}`;
  const response = await session.client.request("DELETE", path, { signal: session.signal });
  const count = cell(response, "revoked");
  print(call, response, `${count} ${count === "1" ? "lease" : "leases"} of ${user} revoked`);
}

const list: Command = {
  name: "list",
  isRead: true,
  usage: "[ID]",
  summary: "list all leases, or the keys of one lease",
  example: "kvctl lease list",
  hasJson: true,
  flags: [],
  hasTable: true,
  run: async (call) => {
    const path = call.words.length === 0 ? "/kv/leases" : `/kv/leases/${idArgument(call)}`;
    await using session = await call.connect();
    const response = await session.client.request("GET", path, { signal: session.signal });
    if (call.globals.output === "json") call.printer.line(JSON.stringify(response));
    else if (call.words.length > 0) {
      for (const key of itemsOf(response, "keys")) call.printer.line(String(key));
      for (const key of itemsOf(response, "keysBase64"))
        call.printer.line(Buffer.from(String(key), "base64").toString());
    } else {
      const { formatTable } = await import("../io/table.ts");
      const rows = itemsOf(response, "leases").map((one) => FIELDS.map((name) => cell(one, name)));
      call.printer.text(formatTable(HEADINGS, rows));
    }
  },
};

const HEADINGS = ["ID", "TTL", "REMAINING", "KEYS", "OWNER"];
const FIELDS = ["id", "ttl", "remaining", "keyCount", "owner"];

export const lease: CommandGroup = {
  name: "lease",
  summary: "manage leases, which keep many keys alive with one heartbeat",
  commands: [grant, renew, revoke, list],
};

/** The options of {@link setWithLease}. */
export interface LeasedSetOptions extends Conditions {
  readonly lease: string;
  readonly signal?: AbortSignal | undefined;
}

/** Writes a key with a lease. The result has no `prevNode`, because transactions do not return it. */
export async function setWithLease(
  client: Client,
  key: string,
  value: Value,
  { lease: id, prevValue, prevIndex, prevExist, signal }: LeasedSetOptions,
): Promise<KeyResult> {
  const txn = client.txn().set(key, value, { lease: id });
  if ((prevValue ?? prevIndex ?? prevExist) !== undefined)
    txn.check({ key, exists: prevExist, value: prevValue, modifiedIndex: prevIndex });
  const {
    writes: [written],
    index,
  } = await txn.commit({ signal });
  if (written === undefined)
    throw failure(`${EtcdErrorCode.CompareFailed}: Compare failed (${key}) [${index}]`);
  const text = typeof value === "string" ? value : Buffer.from(value).toString();
  const fields = {
    dir: false,
    ttl: null,
    expiration: null,
    nodes: null,
    createdIndex: index,
    modifiedIndex: index,
  };
  return {
    action: "set",
    node: { key: written.key, value: text, ...fields },
    prevNode: null,
    etcdIndex: index,
  };
}

/** Returns a valid lease ID. An empty one, from an unset variable, must not create a permanent key. */
export function checkLeaseId(id: string): string {
  if (/^[0-9a-f]{16}$/.test(id)) return id;
  throw argumentError(`a lease ID has 16 hexadecimal digits, got '${id}'`);
}

function idArgument({ words }: Call): string {
  if (words.length !== 1) throw argumentError("expected one lease ID");
  return checkLeaseId(words[0] ?? "");
}

function print({ printer, globals }: Call, response: unknown, text: string): void {
  printer.line(globals.output === "json" ? JSON.stringify(response) : text);
}

/** Formats a string or number field of a response. */
function cell(response: unknown, name: string): string {
  const value: unknown = Reflect.get(Object(response), name);
  return typeof value === "string" || typeof value === "number" ? String(value) : "";
}

function itemsOf(response: unknown, name: string): readonly unknown[] {
  const value: unknown = Reflect.get(Object(response), name);
  return Array.isArray(value) ? value : [];
}
