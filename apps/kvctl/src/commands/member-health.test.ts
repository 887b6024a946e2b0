import { ClientError, type Client, type Member, type ServerOptions } from "@kv/client";
import { expect, test } from "vitest";
import { allMembers } from "./member-health.ts";

function member(name: string): Member {
  return { id: name, name, peerURLs: [`http://${name}:2380`], clientURLs: [`http://${name}:2379`] };
}

const [A, B, C] = [member("a"), member("b"), member("c")];

// Which endpoint is asked first is a matter of chance in a real process.
test.each([
  ["counts it among others", [A, B], [A, B]],
  ["is of a cluster that it never belonged to", [B, C], [A]],
  ["is silent", null, [A]],
])("a member says that it is alone, and another endpoint %s", async (_what, theirs, expected) => {
  const list = async ({ endpoint }: ServerOptions): Promise<readonly Member[]> => {
    if (endpoint !== "http://b:2379") return [A];
    if (theirs === null) throw new ClientError("E_UNREACHABLE", "nobody");
    return theirs;
  };
  const client = { endpoints: ["http://a:2379", "http://b:2379"], members: { list } } as unknown as Client;

  expect(await allMembers(client, undefined)).toStrictEqual(expected);
});
