import type { Member } from "@kv/server";
import { expect, test } from "vitest";
import { correctLoneUrls } from "./lone-urls.ts";
import { recordingLogger } from "./recording-logger.test.support.ts";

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

/** What a member that is known at `known` changes that into, while it starts and later. */
function updatesOf(known: string | null, listening: string, setting: string, others: readonly Member[] = []) {
  const state = { isReady: false, members: known === null ? [] : [member("1", [known]), ...others] };
  const updates: string[] = [];
  const looks: (() => void)[] = [];
  const server = {
    id: "1" as Member["id"],
    leader: "1" as Member["id"],
    members: () => state.members,
    readiness: state,
    updateMember: async (id: string, urls: readonly string[]) => void updates.push(`${id} ${urls.join(",")}`),
  };
  const after = (_delayMs: number, look: () => void) => {
    looks.push(look);
    return () => undefined;
  };
  correctLoneUrls(
    { server, listenPeerUrls: [listening], self: { initialAdvertisePeerUrls: [setting] } },
    { logger: recordingLogger([]), clock: { after } },
  );
  looks.shift()?.();
  expect(updates).toStrictEqual([]);
  state.isReady = true;
  for (const look of looks) look();
  return updates;
}

test("a lone member is known where the next one finds it, after its address or scheme has changed", () => {
  expect(updatesOf("http://192.0.2.1:2380", HERE, HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf("http://localhost:2380", HERE, HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf("http://127.0.0.1:2380", "http://0.0.0.0:2380", HERE)).toStrictEqual([`1 ${HERE}`]);
  expect(updatesOf(HERE, SECURE, SECURE)).toStrictEqual([`1 ${SECURE}`]);
});

test("a lone member in a container is known at the address of the machine around it", () => {
  expect(updatesOf("http://localhost:2380", EVERYWHERE, OUTSIDE)).toStrictEqual([`1 ${OUTSIDE}`]);
  expect(updatesOf(EVERYWHERE, EVERYWHERE, OUTSIDE)).toStrictEqual([`1 ${OUTSIDE}`]);
});

test.each([
  ["it is there", HERE, HERE, HERE],
  ["it may be reached there by a name", "http://a:2380", HERE, HERE],
  ["its settings name no address of this machine", "http://192.0.2.1:2380", "http://0.0.0.0:2380", OUTSIDE],
  ["its settings name no address at all", "http://192.0.2.1:2380", HERE, "http://localhost:2380"],
  ["its settings name all addresses", OUTSIDE, EVERYWHERE, EVERYWHERE],
  ["it listens for its own machine alone", "http://localhost:2380", "http://127.0.0.1:2380", OUTSIDE],
])("a lone member changes nothing where %s", (_where, known, listening, setting) => {
  expect(updatesOf(known, listening, setting)).toStrictEqual([]);
});

test("a member with others changes nothing about itself", () => {
  expect(updatesOf("http://192.0.2.1:2380", HERE, HERE, [member("2", [OUTSIDE])])).toStrictEqual([]);
});

test("nor does one that was removed", () => {
  expect(updatesOf(null, HERE, HERE)).toStrictEqual([]);
});
