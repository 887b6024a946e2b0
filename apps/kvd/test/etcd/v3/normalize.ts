// Removes from a response what differs between two etcd servers, or what etcd's API leaves unspecified.

import type { Message } from "./messages.ts";

/** Go's sort keeps the order of ties only up to this many items. */
const STABLE_SORT_MAX = 12;

const SORT_FIELDS = ["key", "version", "create_revision", "mod_revision", "value"];

const ascending = <T>(a: T, b: T) => Number(a > b) - Number(a < b);

/** Changes `response` in place, and returns it. */
export function normalize(request: Message, response: Message): Message {
  const { header, kvs, keys, leases, responses, succeeded } = response;
  for (const name of ["cluster_id", "member_id", "raft_term"])
    if (header?.[name] && typeof header[name] !== "object") header[name] = "set";
  keys?.sort(ascending);
  leases?.sort((a: Message, b: Message) => ascending(a["ID"], b["ID"]));
  if (kvs && request["sort_target"] > 0) normalizeTies(request, response);
  for (const [at, result] of (responses ?? []).entries()) {
    const operation = request[succeeded ? "success" : "failure"]?.[at] ?? {};
    for (const name of Object.keys(result))
      normalize(operation[name.replace("response", "request")] ?? {}, result[name]);
  }
  return response;
}

/** Puts ties in key order. If the limit cuts through the last tie, any of its keys may be in the response. */
function normalizeTies(request: Message, response: Message): void {
  const { kvs, more, count } = response;
  if ((more ? count : kvs.length) <= STABLE_SORT_MAX) return;
  const field = SORT_FIELDS[request["sort_target"]]!;
  const ties: Message[][] = [];
  for (const kv of kvs) {
    if (ties.length === 0 || ties.at(-1)![0]![field] !== kv[field]) ties.push([]);
    ties.at(-1)!.push(kv);
  }
  for (const tie of ties) tie.sort((a, b) => ascending(a["key"], b["key"]));
  if (more) ties.push(ties.pop()!.map((kv) => ({ [field]: kv[field] })));
  response["kvs"] = ties.flat();
}
