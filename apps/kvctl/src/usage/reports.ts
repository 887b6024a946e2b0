// Runs `top` and `du`. Import this file lazily.

import { setTimeout as delay } from "node:timers/promises";
import * as z from "zod/mini";
import { usageError } from "../flags/flags.ts";
import { attemptsOf, bareMessage } from "../errors/format-error.ts";
import { parse } from "../cluster/responses.ts";
import type { Call } from "../cli/command.ts";
import { onOneLine } from "../io/escape.ts";
import { formatTable } from "../io/table.ts";
import { directoryPath, slowRequest } from "./requests.ts";
import { formatShare, formatSizeWord } from "./sizes.ts";

const REFRESH_MS = 2_000;

const count = z.number();

const clientsSchema = z.object({
  clients: z.array(
    z.object({
      kind: z.string(),
      name: z.string(),
      requests: count,
      writes: count,
      errors: count,
      connections: count,
      watches: count,
      leases: count,
      receivedBytes: count,
      sentBytes: count,
    }),
  ),
  missing: z.array(z.string()),
});

type Clients = z.infer<typeof clientsSchema>;

const keyFields = {
  key: z.string(),
  dir: z.boolean(),
  keys: count,
  bytes: count,
  quotaBytes: z.optional(count),
};

const directorySchema = z.object({
  ...keyFields,
  budgetBytes: count,
  childCount: count,
  children: z.array(z.object(keyFields)),
});

export async function printTop(call: Call): Promise<void> {
  const { words, flags, globals, printer } = call;
  if (words.length > 0) throw usageError("no arguments accepted", "kvctl top");
  const isLive = printer.isScreen && globals.output !== "json" && !flags.has("once");
  await using session = await call.connect({ failsOver: true });
  const read = async (signal?: AbortSignal): Promise<Clients> =>
    parse(clientsSchema, await session.client.request("GET", "/kv/top", slowRequest(call, signal)));
  const first = await read(session.signal);
  if (!isLive) {
    if (globals.output === "json") printer.json(first);
    else printer.text(clientTable(first));
    for (const warning of warningsOf(first)) printer.warn(warning);
    return;
  }
  for (let lines = screenOf(first); ; lines = await read().then(screenOf, outageScreen)) {
    // The heaviest clients come first, so they must not scroll away.
    printer.screen(lines.slice(0, (process.stdout.rows || Infinity) - 1));
    await delay(REFRESH_MS);
  }
}

export async function printDirectory(call: Call): Promise<void> {
  const { words, globals, printer } = call;
  if (words.length > 1) throw usageError("expected at most one directory", "kvctl du");
  const path = `/kv/usage${directoryPath(words[0] ?? "/")}`;
  await using session = await call.connect();
  const usage = parse(
    directorySchema,
    await session.client.request("GET", path, slowRequest(call, session.signal)),
  );
  if (globals.output === "json") return printer.json(usage);
  const rows = [...usage.children, usage].map(({ key, dir, keys, bytes, quotaBytes }) => [
    formatSizeWord(bytes),
    formatShare(bytes, usage.budgetBytes),
    quotaBytes === undefined ? "-" : formatSizeWord(quotaBytes),
    String(keys),
    dir && key !== "/" ? `${key}/` : key,
  ]);
  printer.text(formatTable(["SIZE", "BUDGET", "QUOTA", "KEYS", "PATH"], rows));
  if (usage.childCount > usage.children.length)
    printer.note(`Showing the ${usage.children.length} largest of ${usage.childCount} children.`);
}

function clientTable({ clients }: Clients): string {
  const rows = clients.map(
    ({ kind, name, requests, writes, errors, connections, watches, leases, ...bytes }) => [
      kind === "user" ? name : name === "" ? `(${kind}s)` : `${kind}@${name}`,
      ...[requests, writes, errors].map((rate) => rate.toFixed(1)),
      ...[connections, watches, leases].map(String),
      ...[bytes.receivedBytes, bytes.sentBytes].map((rate) => formatSizeWord(Math.round(rate))),
    ],
  );
  return formatTable(
    ["CLIENT", "REQ/S", "WRITES/S", "ERRORS/S", "CONNS", "WATCHES", "LEASES", "IN/S", "OUT/S"],
    rows,
  );
}

function warningsOf({ missing }: Clients): string[] {
  return missing.map((name) => `member ${name} is not counted: it is unreachable or runs etcd`);
}

function screenOf(clients: Clients): string[] {
  return [...warningsOf(clients).map(onOneLine), ...clientTable(clients).trimEnd().split("\n")];
}

function outageScreen(error: unknown): string[] {
  if (attemptsOf(error) === null) throw error;
  return [`${bareMessage(error)}; retrying`];
}
