// A three-member replicated counter in one web page, with no server and no bundler.

import { EntryType, MemoryStorage, parseNodeId, Role } from "@kv/raft";
import { MemoryStable, runNode, systemClock } from "@kv/raft/node";

const NAMES = { [Role.Follower]: "follower", [Role.Candidate]: "candidate", [Role.Leader]: "leader" };
const ids = ["1", "2", "3"].map(parseNodeId);
const members = new Map();
const cutOff = new Set();
const show = (name, value) => (document.getElementById(name).textContent = String(value));

function start(id) {
  const member = { sum: 0, node: null };
  const carry = (message) => {
    if (!cutOff.has(id) && !cutOff.has(message.to)) members.get(message.to)?.node.step(message);
  };
  member.node = runNode({
    raft: { id, random: (n) => Math.floor(Math.random() * n) },
    memory: new MemoryStorage(),
    stable: new MemoryStable(),
    transport: { send: (messages) => messages.forEach(carry) },
    machine: {
      apply: (entries) =>
        entries.map(({ type, data }) => (member.sum += type === EntryType.Normal ? (data?.[0] ?? 0) : 0)),
      applyConfChange: (change) => change,
      restore: ({ data }) => (member.sum = data[0]),
    },
    clock: systemClock,
    tickMs: 50,
    bootstrap: ids.map((one) => ({ id: one })),
  });
  return member;
}

function draw() {
  for (const [id, { node, sum }] of members) {
    show(`role${id}`, NAMES[node.role] ?? "candidate");
    show(`term${id}`, node.term);
    show(`sum${id}`, sum);
    show(`cut${id}`, cutOff.has(id) ? "connect" : "cut off");
  }
}

/** Proposes to the leader with the highest term. An isolated leader may not know that it was deposed. */
async function add() {
  const leaders = [...members.values()].filter(({ node }) => node.role === Role.Leader);
  const [leader] = leaders.toSorted((a, b) => b.node.term - a.node.term);
  try {
    if (leader === undefined) throw new Error("no leader");
    const { index, result } = await leader.node.propose(Uint8Array.of(1));
    show("answer", `entry ${index} applied, sum is ${result}`);
  } catch (error) {
    show("answer", error.message);
  }
}

for (const id of ids) members.set(id, start(id));
for (const id of ids) {
  document.getElementById(`cut${id}`).addEventListener("click", () => {
    if (!cutOff.delete(id)) cutOff.add(id);
  });
}
document.getElementById("add").addEventListener("click", () => void add());
setInterval(draw, 50);
