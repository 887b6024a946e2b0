import { ClientError, type Client, type Member, type ServerOptions } from "@kv/client";
import { expect, test } from "vitest";
import { allMembers } from "./member-health.ts";

function member(name: string): Member {
  return { id: name, name, peerURLs: [`http://${name}:2380`], clientURLs: [`http://${name}:2379`] };
}

const [A, B, C] = [member("a"), member("b"), member("c")];

// A process test cannot control which endpoint is queried first.
test.each([
  ["lists it with other members", [A, B], [A, B]],
  ["belongs to an unrelated cluster", [B, C], [A]],
  ["is unreachable", null, [A]],
])("lists members when one claims to be alone and another endpoint %s", async (_what, theirs, expected) => {
  const list = async ({ endpoint }: ServerOptions): Promise<readonly Member[]> => {
    if (endpoint !== "http://b:2379") return [A];
    if (theirs === null) throw new ClientError("E_UNREACHABLE", "unreachable");
    return theirs;
  };
  const client = { endpoints: ["http://a:2379", "http://b:2379"], members: { list } } as unknown as Client;

  expect(await allMembers(client, undefined)).toStrictEqual(expected);
});
