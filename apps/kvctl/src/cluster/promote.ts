// `member promote` makes a learner a voter.

import type { Command } from "../cli/command.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { findMember } from "./find-member.ts";

export const promote: Command = {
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
