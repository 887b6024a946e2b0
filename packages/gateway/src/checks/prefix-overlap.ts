// Gateways with a prefix such as `/v2` keep their keys and users among the keys of one without any, which asks nobody for a
// password before it shows them.

import { bytesToText } from "@kv/store";
import { GatewayError } from "./errors.ts";
import type { EtcdClient } from "./etcd/client.ts";
import { KEYS_ROOT, Layout } from "./layout.ts";
import { pagesOf } from "./load.ts";
import { PageSize } from "./page-size.ts";

const NOTE = /^(.+?)\.kvd\/(?:serves$|offset$|op$|gateways\/|d\/|2\/enabled$)/s;

const LAYOUT = new Layout("");

/** The prefix of the gateways that keep a note under this key of etcd; null: it is none, or they have none. */
export function prefixOfNote(key: string): string | null {
  return NOTE.exec(key)?.[1] ?? null;
}

/**
 * For a gateway whose prefix was not named. Where others without one run, or have left a note, as of a directory or a move, it
 * goes on: who came later with a prefix must not keep them from starting.
 *
 * @throws {GatewayError} E_PREFIX
 * @throws {RpcError}
 */
export async function refuseOtherPrefix(client: Pick<EtcdClient, "range">): Promise<void> {
  const files = LAYOUT.filesBelow(KEYS_ROOT);
  const { count } = await client.range({ key: LAYOUT.all.key, end: files.key, countOnly: true });
  if (count > 0) return;
  for await (const page of pagesOf(client, { ...files, keysOnly: true }, 0, new PageSize())) {
    const prefix = page.map(({ key }) => prefixOfNote(bytesToText(key))).find((found) => found !== null);
    if (prefix === undefined) continue;
    const cure = `if it is one of them, give it --gateway-prefix=${prefix}; else --gateway-prefix= on the command line stands for none`;
    throw new GatewayError(
      "E_PREFIX",
      `gateways with the prefix ${prefix} use this etcd, or have left keys below ${prefix}.kvd/, and this one would show their keys and users to everybody: ${cure}`,
    );
  }
}
