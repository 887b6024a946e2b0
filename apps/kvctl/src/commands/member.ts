// `member list|add|remove|update|promote|transfer-leader`.

import type { Member } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import { bareMessage, isOutcomeUnknown } from "../errors/format-error.ts";
import { findMember } from "../cluster/find-member.ts";
import type { Printer } from "../io/print.ts";
import type { Call, Command, CommandGroup } from "../cli/command.ts";
import { checkPeerUrls, unreachableFrom } from "../cluster/peer-urls.ts";

/** The default --timeout of an addition or removal. The server waits a second or two for an unresponsive member. */
const CHANGE_TIMEOUT_MS = 3_000;

const list: Command = {
  name: "list",
  usage: "",
  summary: "list the members",
  example: "kvctl member list -o table",
  hasJson: true,
  flags: [],
  style: "members",
  hasTable: true,
  run: async ({ words, globals, printer, connect }) => {
    if (words.length > 0) throw wrongArguments("No arguments accepted");
    await using session = await connect();
    const { client, signal } = session;
    const members = await client.members.list({ signal });
    const leader = await client.members.leader({ signal }).catch((cause: unknown) => {
      return new KvctlError("E_COMMAND", `Failed to get leader:  ${bareMessage(cause, "etcd")}`, { cause });
    });
    const isKnown = !(leader instanceof KvctlError);
    // Print the members even without a leader, because the operator needs their addresses most during an
    // outage.
    await printMembers(members, isKnown ? leader.id : null, { globals, printer });
    if (!isKnown) throw leader;
  },
};

async function printMembers(
  members: readonly Member[],
  leaderId: string | null,
  { globals, printer }: Pick<Call, "globals" | "printer">,
): Promise<void> {
  if (globals.output === "json")
    return printer.json({
      members: members.map((member) => ({ ...member, isLeader: member.id === leaderId })),
    });
  if (globals.table) {
    const { formatTable } = await import("../io/table.ts");
    const rows = members.map((member) => memberRow(member, leaderId));
    printer.text(formatTable(["ID", "NAME", "PEER URLS", "CLIENT URLS", "LEADER"], rows));
    return;
  }
  for (const { id, name, peerURLs, clientURLs } of members) {
    const peers = peerURLs.join(",");
    if (name === "") printer.line(`${id}[unstarted]: peerURLs=${peers}`);
    else {
      const isLeader = id === leaderId;
      printer.line(
        `${id}: name=${name} peerURLs=${peers} clientURLs=${clientURLs.join(",")} isLeader=${isLeader}`,
      );
    }
  }
}

/** Builds a table row. An unstarted member has no name or client URLs. */
function memberRow({ id, name, peerURLs, clientURLs }: Member, leaderId: string | null): readonly string[] {
  return [id, name, peerURLs.join(","), clientURLs.join(","), id === leaderId ? "yes" : "no"];
}

const add: Command = {
  name: "add",
  usage: "NAME PEERURL",
  summary: "add a member, and print its startup settings",
  example: "kvctl member add --learner d http://10.0.0.4:2380",
  hasJson: true,
  flags: [
    { name: "learner", kind: "boolean", help: "add it without a vote, and promote it once it has caught up" },
    { name: "no-promote", kind: "boolean", help: "with --learner, keep it as a read replica" },
  ],
  style: "members",
  run: async ({ words, flags, globals, printer, confirm, connect }) => {
    const [name, peerUrl] = words;
    const isLearner = flags.has("learner");
    if (flags.has("no-promote") && !isLearner) throw wrongArguments("--no-promote requires --learner");
    if (name === undefined || peerUrl === undefined || words.length > 2) {
      throw wrongArguments("Provide a name and a single member peerURL");
    }
    checkPeerUrls([peerUrl]);
    await using session = await connect({ writes: true });
    const { client, signal } = session;
    const present = await client.members.list({ signal });
    const lost = unreachableFrom(peerUrl, present);
    if (lost !== null) {
      throw wrongArguments(
        `Nothing was added: ${name} could not reach this cluster, which advertises ${lost.peerURLs.join(",")} only. ` +
          `First run kvctl member update ${lost.id} URL with a peer URL that other hosts can reach, then restart that member with the URL in --listen-peer-urls.`,
      );
    }
    const waiting = present.find(({ name: own, peerURLs }) => own === "" && peerURLs.includes(peerUrl));
    if (waiting !== undefined && printer.isStderrTerminal) {
      // The user probably lost the earlier output, so print it again. Scripts still get the server's error.
      printer.note(
        `This member was already added with ID ${waiting.id} and has not started yet. Start it with:`,
      );
      printSettings({ globals, printer }, { id: waiting.id, name }, present);
      return;
    }
    const prompt = isLearner ? null : confirm(); // a learner cannot cost quorum
    if (prompt !== null) {
      const warning = await (await import("../cluster/quorum-warning.ts")).additionWarning(session, present);
      if (warning !== "" && !(await prompt(`${warning}Add ${name} anyway? [y/N] `)))
        throw wrongArguments("nothing was added");
    }
    // The health probes and the prompt may have used up --total-timeout.
    const limit = prompt === null ? { signal } : {};
    const learner = { peerURLs: [peerUrl], autoPromote: !flags.has("no-promote") };
    const change: Promise<Member> = isLearner
      ? (await import("../cluster/responses.ts")).addLearner(client, learner, limit)
      : client.members.add([peerUrl], { ...limit, timeoutMs: changeTimeoutMs(globals) });
    const added = await changed(change, printer);
    // Report the ID before the next request, which may fail.
    const message = `Added ${isLearner ? "learner" : "member"} named ${name} with ID ${added.id} to cluster`;
    if (globals.output === "json") printer.note(message);
    else printer.line(message);
    const listed = await client.members.list(limit);
    // Behind a load balancer, the list may come from a member that has not applied the change yet.
    const members = listed.some(({ id }) => id === added.id) ? listed : [...listed, added];
    printSettings({ globals, printer }, { id: added.id, name }, members);
    const startedCount = members.filter(({ clientURLs }) => clientURLs.length > 0).length;
    // The new member already counts toward quorum. If its URL is wrong, it can neither start nor be removed.
    if (!isLearner && startedCount <= members.length / 2 && printer.isStderrTerminal) {
      printer.note(
        `The cluster has no quorum until ${name} starts at ${peerUrl}. If that URL is wrong, restart one existing member once with --force-new-cluster.`,
      );
    }
  },
};

/** Both timeouts equal --timeout if the user has set it. */
function changeTimeoutMs({ listing, timeoutMs }: Call["globals"]): number {
  return Math.min(listing.timeoutMs, Math.max(timeoutMs, CHANGE_TIMEOUT_MS));
}

/** Prints the environment variables that the new member needs to start. */
function printSettings(
  { globals, printer }: Pick<Call, "globals" | "printer">,
  added: Added,
  members: readonly Member[],
): void {
  const cluster = members.flatMap((member) =>
    member.peerURLs.map((url) => `${labelOf(member, members, added)}=${url}`),
  );
  if (globals.output === "json")
    return printer.json({ ...added, initialCluster: cluster.join(","), initialClusterState: "existing" });
  printer.line("");
  printer.line(`ETCD_NAME=${JSON.stringify(added.name)}`);
  printer.line(`ETCD_INITIAL_CLUSTER=${JSON.stringify(cluster.join(","))}`);
  printer.line(`ETCD_INITIAL_CLUSTER_STATE="existing"`);
}

interface Added {
  readonly id: string;
  readonly name: string;
}

/**
 * Returns a member's label in ETCD_INITIAL_CLUSTER. Labels must be unique, because equal labels denote one
 * member, so the ID is used if the name is empty or ambiguous.
 */
function labelOf({ id, name }: Member, members: readonly Member[], added: Added): string {
  if (id === added.id) return added.name;
  const isOwn =
    name !== "" && name !== added.name && members.every((one) => one.id === id || one.name !== name);
  return isOwn ? name : id;
}

const remove: Command = {
  name: "remove",
  usage: "ID",
  summary: "permanently remove a member; prompts for confirmation on a terminal",
  example: "kvctl member remove 8e9e05c52164694d",
  flags: [{ name: "yes", kind: "boolean", help: "skip the confirmation prompt" }],
  style: "members",
  run: async ({ words, flags, globals, printer, confirm, connect }) => {
    const [id] = words;
    if (id === undefined || words.length > 1) throw wrongArguments("Provide a single member ID");
    await using session = await connect({ writes: true });
    const { client, signal } = session;
    const members = await client.members.list({ signal });
    const named = members.find((member) => member.id === id);
    if (named === undefined) {
      const namesakes = members.filter((member) => member.name === id);
      const hints = namesakes.map(
        (member) =>
          `Found a member named ${id}; if this is correct, please use its ID, eg:\n` +
          `\tkvctl member remove ${member.id}\n` +
          "For more details, see kvctl member remove --help\n\n",
      );
      throw wrongArguments(`${hints.join("")}Couldn't find a member in the cluster with an ID of ${id}.`);
    }
    const prompt = flags.has("yes") ? null : confirm();
    if (prompt !== null) {
      const { removalWarning } = await import("../cluster/quorum-warning.ts");
      const warning = await removalWarning(session, members, named);
      const who = `${id} (${named.name === "" ? "not started" : named.name})`;
      if (!(await prompt(`${warning}Remove member ${who} permanently? [y/N] `))) {
        throw wrongArguments("nothing was removed");
      }
    }
    const hint =
      members.length === 2
        ? " A two-member cluster needs both members for quorum. If this member is permanently lost, restart the other once with --force-new-cluster, which removes it."
        : "";
    const timeoutMs = changeTimeoutMs(globals);
    await changed(
      client.members.remove(id, { timeoutMs, signal: prompt === null ? signal : undefined }),
      printer,
      hint,
    );
    printer.line(`Removed member ${id} from cluster`);
    if (members.length === 1 && printer.isStderrTerminal) {
      // Operators normally delete a removed member's data directory next.
      printer.note(
        "This was the only member. Keep its data directory, which holds the only copy of the keys. To serve them again, " +
          "run kvctl backup on it and start the backup with --force-new-cluster.",
      );
    }
  },
};

const update: Command = {
  name: "update",
  usage: "ID PEERURLS",
  summary: "replace the peer URLs of a member with a comma-separated list",
  example: "kvctl member update 8e9e05c52164694d http://10.0.0.5:2380",
  flags: [],
  style: "members",
  run: async ({ words, printer, connect }) => {
    const [id, peerUrls] = words;
    if (id === undefined || peerUrls === undefined || words.length > 2) {
      throw wrongArguments(
        "Provide an ID and a list of comma separated peerURL (0xabcd http://example.com,http://example1.com)",
      );
    }
    const urls = peerUrls.split(",").filter((url) => url.trim() !== "");
    checkPeerUrls(urls);
    await using session = await connect({ writes: true });
    await changed(session.client.members.update(id, urls, { signal: session.signal }), printer);
    printer.line(`Updated member with ID ${id} in cluster`);
  },
};

const promote: Command = {
  name: "promote",
  usage: "ID|NAME",
  summary: "make a learner a voter; fails unless it has caught up",
  example: "kvctl member promote d",
  flags: [],
  style: "members",
  run: async ({ words, printer, connect }) => {
    const [target] = words;
    if (target === undefined || words.length > 1)
      throw new KvctlError("E_ARGUMENT", "Provide a single member ID or name");
    // The server gives the learner time to catch up, which can exceed the default --timeout.
    await using session = await connect({ lists: true, writes: true });
    const { client, signal } = session;
    const { id } = findMember(await client.members.list({ signal }), target);
    await client.request("POST", "/kv/members/promote", { signal, json: { id } });
    printer.line(`Promoted member ${id} to voter`);
  },
};

const transferLeader: Command = {
  name: "transfer-leader",
  usage: "[ID|NAME]",
  summary: "transfer leadership to a member (default: the most up-to-date one)",
  example: "kvctl member transfer-leader b",
  hasJson: true,
  flags: [],
  style: "members",
  run: async (call) => (await import("../cluster/transfer-leader.ts")).transfer(call),
};

export const member: CommandGroup = {
  name: "member",
  summary: "manage cluster membership",
  commands: [list, add, remove, update, promote, transferLeader],
};

/**
 * Awaits a membership change, and warns on a terminal if its outcome is unknown. The cluster may apply it
 * later, and adding another member in the meantime could lose quorum.
 */
async function changed<T>(change: Promise<T>, printer: Printer, hint: string = ""): Promise<T> {
  try {
    return await change;
  } catch (error) {
    if (isOutcomeUnknown(error) && printer.isStderrTerminal) {
      printer.note(`The change may still be applied. Check kvctl member list before you retry.${hint}`);
    }
    throw error;
  }
}

function wrongArguments(message: string): KvctlError {
  return new KvctlError("E_ARGUMENT", message);
}
