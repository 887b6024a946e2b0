import type { Member } from "@kv/server";
import { expect, test } from "vitest";
import { updateStalePeerUrls } from "./update-peer-urls.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";

const HERE = "http://127.0.0.2:2380";
const SECURE = "https://127.0.0.2:2380";
const OUTSIDE = "http://192.0.2.7:2380";
const EVERYWHERE = "http://0.0.0.0:2380";

const member = (id: string, peerUrls: readonly string[]): Member => ({
  id: id as Member["id"],
  name: id,
  peerUrls,
  clientUrls: [],
});

/** Returns the peer URL updates proposed by a member that is registered at `known`. */
function updatesOf(known: string | null, listening: string, setting: string, others: readonly Member[] = []) {
  const state = { isReady: false, members: known === null ? [] : [member("1", [known]), ...others] };
  const updates: string[] = [];
  const polls: (() => void)[] = [];
  const server = {
    id: "1" as Member["id"],
    leader: "1" as Member["id"],
    members: () => state.members,
    readiness: state,
    updateMember: async (id: string, urls: readonly string[]) => void updates.push(`${id} ${urls.join(",")}`),
  };
  const after = (_delayMs: number, poll: () => void) => {
    polls.push(poll);
    return () => undefined;
  };
  updateStalePeerUrls(
    { server, listenPeerUrls: [listening], self: { initialAdvertisePeerUrls: [setting] } },
    { logger: recordingLogger([]), clock: { after } },
  );
  polls.shift()?.();
  expect(updates).toStrictEqual([]);
  state.isReady = true;
  for (const poll of polls) poll();
  return updates;
}

test("updates a single member's peer URL after its address or scheme changes", () => {
  expect(updatesOf("http://192.0.2.1:2380", HERE, HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf("http://localhost:2380", HERE, HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf("http://127.0.0.1:2380", "http://0.0.0.0:2380", HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf(HERE, SECURE, SECURE)).toStrictEqual([`1 ${SECURE}`]);
});

test("registers the host's address for a single member in a container", () => {
  expect(updatesOf("http://localhost:2380", EVERYWHERE, OUTSIDE)).toStrictEqual([`1 ${OUTSIDE}`]);
  expect(updatesOf(EVERYWHERE, EVERYWHERE, OUTSIDE)).toStrictEqual([`1 ${OUTSIDE}`]);
});

test.each([
  ["it listens there", HERE, HERE, HERE],
  ["a host name may resolve to it", "http://a:2380", HERE, HERE],
  ["the configured address is not local", "http://192.0.2.1:2380", "http://0.0.0.0:2380", OUTSIDE],
  ["the configured URL is the default", "http://192.0.2.1:2380", HERE, "http://localhost:2380"],
  ["the configured URL is a wildcard", OUTSIDE, EVERYWHERE, EVERYWHERE],
  ["it listens only on loopback", "http://localhost:2380", "http://127.0.0.1:2380", OUTSIDE],
])("keeps a single member's peer URL if %s", (_where, known, listening, setting) => {
  expect(updatesOf(known, listening, setting)).toStrictEqual([]);
});

test("does nothing in a multi-member cluster", () => {
  expect(updatesOf("http://192.0.2.1:2380", HERE, HERE, [member("2", [OUTSIDE])])).toStrictEqual([]);
});

test("does nothing if the member was removed", () => {
  expect(updatesOf(null, HERE, HERE)).toStrictEqual([]);
});
