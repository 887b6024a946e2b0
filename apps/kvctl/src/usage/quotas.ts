// Runs `quota set`, `quota list` and `quota remove`. Import this file lazily.

import type { Client } from "@kv/client";
import { pathOfKey } from "@kv/store/internal";
import * as z from "zod/mini";
import { usageError } from "../flags/flags.ts";
import { parse } from "../cluster/responses.ts";
import { ownerFlag } from "../cli/arguments.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import { bareMessage } from "../errors/format-error.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { shellWord } from "../io/shell-quote.ts";
import { formatTable } from "../io/table.ts";
import { isWithin, parentOf, rootOf, trimSlashes } from "../tree/key-path.ts";
import { directoryPath, slowRequest } from "./requests.ts";
import { formatShare, formatSizeWord, parseSize } from "./sizes.ts";

const quotaSchema = z.object({ kind: z.string(), name: z.string(), limit: z.number(), used: z.number() });

export async function setQuota(call: Call): Promise<void> {
  const { words, flags, globals, printer } = call;
  const [user, leases] = [ownerFlag(call), flags.integer("leases")];
  if ((user === undefined) !== (leases === undefined) || words.length !== (user === undefined ? 2 : 0))
    throw usageError("expected either DIR SIZE, or --user NAME --leases N", "kvctl quota set");
  const [path, limit] = [quotaPath(call), leases ?? parseSize(words[1] ?? "")];
  if (limit < 0) throw argumentError("--leases must not be negative");
  await using session = await call.connect({ writes: true });
  const { client, signal } = session;
  if (user !== undefined && !(await client.auth.isEnabled({ signal })))
    printer.warn("a user's quota has no effect until authentication is enabled");
  const response = parse(
    z.object({ quota: quotaSchema }),
    await client.request("PUT", path, { ...slowRequest(call, signal), json: { limit }, idempotent: true }),
  );
  const { kind, name, used } = response.quota;
  const usage = `${amountOf(kind, used)} of ${amountOf(kind, limit)}${user === undefined ? "" : " leases"}`;
  if (globals.output === "json") printer.json(response);
  else printer.line(`Set the quota of ${name}, which uses ${usage}`);
  if (used > limit) printer.warn(`${name} already exceeds this quota, and cannot grow`);
  if (kind !== "bytes") return;
  // The quota is set, so a failed check must not fail the command.
  await warnIfV3KeysElsewhere(call, session, used).catch((error: unknown) =>
    printer.warn(`cannot check whether the quota covers v3 keys: ${bareMessage(error)}`),
  );
  await warnIfOvercommitted(call, client, signal).catch((error: unknown) =>
    printer.warn(`cannot compare the quotas with the memory budget: ${bareMessage(error)}`),
  );
}

export async function listQuotas(call: Call): Promise<void> {
  if (call.words.length > 0) throw usageError("no arguments accepted", "kvctl quota list");
  await using session = await call.connect();
  const response = parse(
    z.object({ quotas: z.array(quotaSchema) }),
    await session.client.request("GET", "/kv/quotas", slowRequest(call, session.signal)),
  );
  const rows = response.quotas.map(({ kind, name, used, limit }) => [
    kind,
    name,
    amountOf(kind, used),
    amountOf(kind, limit),
    formatShare(used, limit),
  ]);
  if (call.globals.output === "json") call.printer.json(response);
  else call.printer.text(formatTable(["KIND", "NAME", "USED", "LIMIT", "USE%"], rows));
}

export async function removeQuota(call: Call): Promise<void> {
  const user = ownerFlag(call);
  if (call.words.length !== (user === undefined ? 1 : 0))
    throw usageError("expected either DIR or --user NAME", "kvctl quota remove");
  const [path, name] = [quotaPath(call), user ?? call.words[0]];
  await using session = await call.connect({ writes: true });
  await session.client.request("DELETE", path, { signal: session.signal });
  if (call.globals.output === "json")
    call.printer.json({ kind: user === undefined ? "bytes" : "leases", name });
  else call.printer.line(`Removed the quota of ${name}`);
}

/** Stays silent if only the quota's own directory is in use, because the caller then means that one. */
async function warnIfV3KeysElsewhere(
  { words, printer }: Call,
  { client, signal }: Session,
  usedBytes: number,
): Promise<void> {
  const prefix = `${trimSlashes(words[0] ?? "")}/`;
  const path = parentOf(pathOfKey(`${prefix}x`));
  if (isWithin(path, rootOf(prefix)) || (await client.features({ signal })).level < 2) return;
  if (usedBytes > 0 && !(await client.txn().get(path).commit({ signal })).reads[0]) return;
  const [keys, directory] = [prefix, path].map((text) => onOneLine(shellWord(text)));
  printer.warn(`this quota does not cover the v3 keys under ${keys}, whose path is ${directory}`);
}

async function warnIfOvercommitted(
  call: Call,
  client: Pick<Client, "request">,
  signal?: AbortSignal,
): Promise<void> {
  // A stale read from another member could miss the new quota.
  const read = (path: string) => client.request("GET", path, slowRequest(call, signal));
  const [list, root] = await Promise.all([read("/kv/quotas"), read("/kv/usage/?stale=true")]);
  const totalBytes = committedBytes(parse(z.object({ quotas: z.array(quotaSchema) }), list).quotas);
  const { budgetBytes } = parse(z.object({ budgetBytes: z.nullable(z.number()) }), root);
  if (budgetBytes !== null && totalBytes > budgetBytes)
    call.printer.warn(
      `the quotas add up to ${formatSizeWord(totalBytes)}, which exceeds the memory budget of ${formatSizeWord(budgetBytes)}; ` +
        "the budget can fill before a quota does",
    );
}

/** Returns the sum of the directories' quotas, without those that lie inside another. */
export function committedBytes(quotas: readonly z.infer<typeof quotaSchema>[]): number {
  const directories = quotas
    .filter(({ kind }) => kind === "bytes")
    .map(({ name, limit }) => ({ prefix: name === "/" ? name : `${name}/`, limit }));
  return directories
    .filter((inner) => !directories.some((outer) => outer !== inner && inner.prefix.startsWith(outer.prefix)))
    .reduce((sum, { limit }) => sum + limit, 0);
}

function quotaPath(call: Call): string {
  const [user, directory = ""] = [ownerFlag(call), call.words[0]];
  if (user !== undefined) return `/kv/quotas/leases/${encodeURIComponent(user)}`;
  // A role's pattern would name a directory that no application writes.
  if (directory.endsWith("*")) throw argumentError("a quota takes a directory, not a pattern; omit the *");
  return `/kv/quotas/bytes${directoryPath(directory)}`;
}

function amountOf(kind: string, amount: number): string {
  return kind === "bytes" ? formatSizeWord(amount) : String(amount);
}
