// `member transfer-leader` finds the leader and has it hand over to another member.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { nullOnFailure } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { findMember } from "./find-member.ts";
import { requestTransfer } from "./responses.ts";

/** More redirects than this mean that leadership is changing anyway. */
const REDIRECTS_MAX = 3;

/** Runs `kvctl member transfer-leader`. */
export async function transfer({ words, globals, printer, connect }: Call): Promise<void> {
  const [target] = words;
  if (words.length > 1) throw new KvctlError("E_ARGUMENT", "Provide at most one member ID or name");
  // The server responds within two election timeouts, which can exceed the default --timeout.
  await using session = await connect({ lists: true, writes: true });
  const { client, signal } = session;
  const members = await client.members.list({ signal });
  const id = target === undefined ? undefined : findMember(members, target).id;
  let endpoint: string | undefined;
  for (let redirects = 0; ; redirects++) {
    try {
      const leader = await requestTransfer(client, id, { endpoint, signal });
      const name = members.find((member) => member.id === leader)?.name;
      if (globals.output === "json") printer.json({ id: leader, name });
      else printer.line(`The leader is now ${name} (${leader})`);
      return;
    } catch (error) {
      const isRedirect = isCode(error, EtcdErrorCode.NotLeader);
      if (!isRedirect || redirects === REDIRECTS_MAX) throw error;
      const urls = members.find((member) => member.id === error.etcdCause)?.clientURLs;
      if (urls === undefined)
        throw new KvctlError("E_COMMAND", "the cluster has no leader", { cause: error });
      // A member may also advertise URLs that are not reachable from here.
      const probes = urls.map((url) =>
        client.version({ endpoint: url, timeoutMs: 1_000 }).catch(nullOnFailure),
      );
      const versions = await Promise.all(probes);
      endpoint = urls.find((_, at) => versions[at] !== null);
      if (endpoint === undefined)
        throw new KvctlError("E_COMMAND", `cannot reach the leader at ${urls.join(",")}`, { cause: error });
    }
  }
}
