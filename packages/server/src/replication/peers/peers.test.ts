import { expect, test } from "vitest";
import { parseNodeId } from "@kv/raft";
import { newMember } from "../../cluster/member.ts";
import { rememberingLogger } from "../../../test/support/server.ts";
import { Peers } from "./peers.ts";

const [OWN, OTHER] = [parseNodeId("a"), parseNodeId("b")];
/** etcd accepts this as a host name, but it is neither a valid name nor a valid address. */
const UNUSABLE = "http://10.0.0.256:2380";

function setUp() {
  const calls: string[] = [];
  const lines: string[] = [];
  const peers = new Peers({
    own: OWN,
    logger: rememberingLogger(lines),
    isRemoved: () => false,
    transport: {
      addPeer: (id, urls) => calls.push(`add ${id} ${urls.join(" ")}`),
      addRemote: (id, urls) => calls.push(`remote ${id} ${urls.join(" ")}`),
      updatePeer: (id, urls) => calls.push(`update ${id} ${urls.join(" ")}`),
      removePeer: (id) => calls.push(`remove ${id}`),
    },
  });
  return { peers, calls, lines };
}

test("does not connect to a member until it has a usable URL", () => {
  const { peers, calls, lines } = setUp();

  peers.addRemote(newMember(OTHER, [UNUSABLE]));
  peers.add(newMember(OTHER, [UNUSABLE]));
  expect(calls).toEqual([]);
  expect(lines).toEqual([
    expect.stringContaining("code=peer-url-unusable"),
    expect.stringContaining("code=peer-url-unusable"),
  ]);

  peers.update(newMember(OTHER, [UNUSABLE, "http://b:1"]));
  peers.update(newMember(OTHER, ["http://b:2"]));
  peers.update(newMember(OTHER, []));
  expect(calls).toEqual(["add b http://b:1", "update b http://b:2", "remove b"]);
});

test("connects only to the members in a restored snapshot", () => {
  const { peers, calls } = setUp();
  peers.add(newMember(OWN, ["http://a:1"]));
  peers.add(newMember(OTHER, ["http://b:1"]));

  peers.replace([newMember(parseNodeId("c"), ["http://c:1"])]);

  expect(calls).toEqual(["add b http://b:1", "remove b", "add c http://c:1"]);
});

test("keeps the connections and queued messages of a member that is in the snapshot", () => {
  const { peers, calls } = setUp();
  peers.add(newMember(OTHER, ["http://b:1"]));

  peers.replace([newMember(OTHER, ["http://b:2"])]);

  expect(calls).toEqual(["add b http://b:1", "update b http://b:2"]);
});
