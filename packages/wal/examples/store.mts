// A replicated key-value store. Each member is a process, and both peers and clients use HTTP.
//
//   node store.mts ID ADDRESS DIRECTORY [ID=ADDRESS …]
//
//   node store.mts 1 http://127.0.0.1:7001 data/1 1=http://127.0.0.1:7001 2=http://127.0.0.1:7002 3=http://127.0.0.1:7003
//
// Start members 2 and 3 likewise. IDs are hexadecimal. The member list is needed only to bootstrap a cluster,
// or if all addresses have changed. A restarted member reads it from disk, and a joining member gets it from
// its peers.
//
//   curl -L -X PUT -d red http://127.0.0.1:7001/keys/color                     write a key
//   curl http://127.0.0.1:7002/keys/color                                      linearizable read; /keys/ lists all
//   curl -L -X PUT -d http://127.0.0.1:7004 http://127.0.0.1:7001/members/4    add member 4 (started without a list)
//   curl -L -X PUT -d http://127.0.0.1:7012 http://127.0.0.1:7001/members/2    change the address of member 2
//   curl -L -X DELETE http://127.0.0.1:7001/members/1                          remove member 1, which then exits
//   curl http://127.0.0.1:7001/status

import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { buffer } from "node:stream/consumers";
import { ConfChangeType, EntryType, NONE, parseNodeId, RaftError } from "@kv/raft";
import type { ConfChange, Entry, Message, NodeId, Snapshot } from "@kv/raft";
import { decodeMessage, encodeMessage } from "@kv/raft/codec";
import { runNode, systemClock } from "@kv/raft/node";
import type { StateMachine } from "@kv/raft/node";
import { openStorage } from "@kv/wal";

/** Must be unique per cluster. A member will not open a directory with a different cluster ID. */
const CLUSTER_ID = parseNodeId("5707e");
const TICK_MS = 50;

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const textOf = (data: Uint8Array | null): string => new TextDecoder().decode(data ?? new Uint8Array());

/** Sets one key, or deletes it if `value` is null. */
interface Command {
  readonly key: string;
  readonly value: string | null;
}

/** The replicated state machine. Applying the same entries produces the same maps on every member. */
class KeyValues implements StateMachine {
  values = new Map<string, string>();
  /** Member addresses, taken from the context of membership changes. */
  members = new Map<NodeId, string>();
  removed = new Set<NodeId>();

  apply(entries: readonly Entry[]): readonly unknown[] {
    return entries.map(({ type, data }) => {
      if (type !== EntryType.Normal || data === null) return null; // a new leader's first entry has no data
      const { key, value } = JSON.parse(textOf(data)) as Command;
      const previous = this.values.get(key) ?? null;
      if (value === null) this.values.delete(key);
      else this.values.set(key, value);
      return previous;
    });
  }

  applyConfChange(change: ConfChange): ConfChange {
    const { type, nodeId, context } = change;
    if (type === ConfChangeType.RemoveNode) {
      this.members.delete(nodeId);
      this.removed.add(nodeId);
      return change;
    }
    const address = textOf(context) || (this.members.get(nodeId) ?? "");
    // Reject an invalid address, and a removed ID that lagging members would still turn away.
    if (!URL.canParse(address) || this.removed.has(nodeId)) return { ...change, nodeId: NONE };
    this.members.set(nodeId, address);
    return change;
  }

  encode(): Uint8Array {
    const { values, members, removed } = this;
    return bytes(JSON.stringify({ values: [...values], members: [...members], removed: [...removed] }));
  }

  restore({ data }: Snapshot): void {
    const state = JSON.parse(textOf(data)) as {
      values: [string, string][];
      members: [NodeId, string][];
      removed: NodeId[];
    };
    this.values = new Map(state.values);
    this.members = new Map(state.members);
    this.removed = new Set(state.removed);
  }
}

const [idText = "", address = "", directory = "", ...list] = process.argv.slice(2);
const id = parseNodeId(idText);
const firstMembers = list.map((pair) => {
  const [member = "", ...rest] = pair.split("=");
  const url = rest.join("=");
  if (!URL.canParse(url)) throw new Error(`${pair} is not as in 1=http://127.0.0.1:7001`);
  return { id: parseNodeId(member), context: bytes(url) };
});

const machine = new KeyValues();
const listed = new Map(firstMembers.map((member) => [member.id, textOf(member.context)]));
/** The address at which each member was last seen. A joining member has no other source of addresses. */
const seen = new Map<NodeId, string>();

/** Returns a member's candidate addresses, most likely first. Any of them may be stale. */
function addressesOf(member: NodeId): readonly string[] {
  const all = [seen.get(member), listed.get(member), machine.members.get(member)];
  return [...new Set(all.filter((one) => one !== undefined))];
}

/** Encodes messages with a length prefix each. */
function pack(messages: readonly Message[]): Uint8Array<ArrayBuffer> {
  const parts = messages.flatMap((message) => {
    const encoded = encodeMessage(message);
    const length = Buffer.alloc(4);
    length.writeUInt32BE(encoded.length);
    return [length, encoded];
  });
  return Buffer.concat(parts);
}

function* unpack(body: Buffer): Generator<Message> {
  for (let start = 0; start < body.length;) {
    const behind = start + 4 + body.readUInt32BE(start);
    yield decodeMessage(body.subarray(start + 4, behind));
    start = behind;
  }
}

/** Sends messages to a peer and resolves once it has accepted them. */
async function post(to: NodeId, messages: readonly Message[], timeoutMs: number): Promise<void> {
  const body = pack(messages);
  for (const base of addressesOf(to)) {
    const response = await fetch(`${base}/raft/${CLUSTER_ID}/${to}`, {
      method: "POST",
      headers: { "x-address": address },
      body,
      signal: AbortSignal.timeout(timeoutMs),
    }).catch(() => null);
    if (response?.status === 410) await end("removed while offline");
    if (response?.status !== 204) continue; // unreachable, or a different member
    seen.set(to, base);
    return;
  }
  throw new Error(`${to} does not respond`);
}

/** For each peer with a request in flight, the messages queued for the next request. */
const waiting = new Map<NodeId, Message[]>();

/**
 * Sends a message, with at most one request in flight per peer. With one request per message, a busy machine
 * would pile up connections, requests would time out, and raft's retransmissions would add more load.
 */
async function send(message: Message): Promise<void> {
  const { to } = message;
  const queue = waiting.get(to) ?? [];
  queue.push(message);
  if (waiting.has(to)) return;
  waiting.set(to, queue);
  while (queue.length > 0) await post(to, queue.splice(0), 5_000).catch(() => node.reportUnreachable(to));
  waiting.delete(to);
}

const { stable, memory, isNew } = await openStorage(directory, { nodeId: id, clusterId: CLUSTER_ID });
const node = runNode({
  raft: { id, random: (n) => Math.floor(Math.random() * n) },
  stable,
  memory,
  machine,
  transport: {
    send: (messages) => {
      for (const message of messages) void send(message);
    },
    sendSnapshot: (message) => post(message.to, [message], 60_000),
  },
  // A low threshold, for demonstration. The default is 10,000.
  snapshots: { take: () => machine.encode(), onError: console.error, everyEntries: 100 },
  clock: systemClock,
  tickMs: TICK_MS,
  ...(isNew && firstMembers.length > 0 ? { bootstrap: firstMembers } : {}),
  onFatal: (error) => {
    console.error(error);
    process.exit(1); // a restart recovers from disk
  },
});
// Delay the exit, so that a removed leader can still send the new commit index to its followers.
node.on("removed", () => setTimeout(() => void end("removed from the cluster"), 1_000));

async function end(reason: string): Promise<void> {
  await node.stop();
  console.log(`member ${id} exiting: ${reason}`);
  process.exit();
}
process.once("SIGTERM", () => void end("SIGTERM"));

/** Handles a request and returns the response status and body. */
async function respond(request: IncomingMessage): Promise<[number, string]> {
  const body = await buffer(request);
  const [, what = "", ...rest] = new URL(request.url ?? "", "http://any").pathname.split("/");
  const name = decodeURIComponent(rest.join("/"));
  switch (`${request.method} ${what}`) {
    case "POST raft": {
      if (name !== `${CLUSTER_ID}/${id}`) return [421, "wrong member or cluster\n"];
      for (const message of unpack(body)) {
        if (machine.removed.has(message.from)) return [410, "removed\n"];
        seen.set(message.from, String(request.headers["x-address"]));
        node.step(message);
      }
      return [204, ""];
    }
    case "GET keys": {
      await node.read(); // the state now includes every acknowledged write
      if (name === "") return [200, `${JSON.stringify(Object.fromEntries(machine.values))}\n`];
      const value = machine.values.get(name);
      return value === undefined ? [404, "no such key\n"] : [200, value];
    }
    case "PUT keys":
    case "DELETE keys": {
      const command: Command = { key: name, value: request.method === "PUT" ? body.toString() : null };
      const { index } = await node.propose(bytes(JSON.stringify(command)));
      return [200, `${index}\n`];
    }
    case "PUT members": {
      const nodeId = parseNodeId(name);
      const { voters: before, learners } = node.appliedConfState;
      // Update the address first, in case an earlier attempt added the member with a mistyped one.
      if ([...before, ...learners].includes(nodeId)) {
        await node.changeMembership({ type: ConfChangeType.UpdateNode, nodeId, context: body });
      }
      // returns immediately for an existing voter
      const { voters } = await node.addMember(nodeId, { context: body });
      return [200, `${voters.join(" ")}\n`];
    }
    case "DELETE members": {
      const change = { type: ConfChangeType.RemoveNode, nodeId: parseNodeId(name), context: null };
      const { voters } = await node.changeMembership(change);
      return [200, `${voters.join(" ")}\n`];
    }
    case "GET status": {
      const {
        leader,
        appliedIndex,
        appliedConfState: { voters, learners },
      } = node;
      return [200, `${JSON.stringify({ id, leader, appliedIndex, voters, learners })}\n`];
    }
    default:
      return [404, "not found\n"];
  }
}

/** Sends an error response. Followers redirect writes to the leader. */
function reject(error: unknown, request: IncomingMessage, response: ServerResponse): void {
  const code = error instanceof RaftError ? error.code : "";
  const [leader] = addressesOf(node.leader);
  if (code === "E_PROPOSAL_DROPPED" && node.leader !== id && leader !== undefined) {
    response.writeHead(307, { location: `${leader}${request.url}` }).end();
    return;
  }
  // 504: the outcome is unknown. 503: not applied, safe to retry. 400: bad request.
  const status = code === "E_UNKNOWN" ? 504 : code === "" || code === "E_CODEC" ? 400 : 503;
  response.writeHead(status).end(`${String(error)}\n`);
}

const server = createServer((request, response) => {
  respond(request).then(
    ([status, text]) => response.writeHead(status).end(text),
    (error: unknown) => reject(error, request, response),
  );
});
const { hostname, port } = new URL(address);
const host = hostname.replace(/^\[|\]$/g, ""); // strip the brackets of an IPv6 address
server.listen(Number(port), host, () => console.log(`member ${id} at ${address}`));
