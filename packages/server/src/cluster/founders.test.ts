import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { attributesPath, MEMBERS, newStore, REMOVED } from "./cluster.ts";
import { foundersGoal } from "./founders.ts";
import { attributesJson, raftAttributesJson } from "./member.ts";

const URLS = ["http://127.0.0.1:1"];
const ATTRIBUTES = {
  unpublished: null,
  founder: attributesJson("m", URLS, { isShortScale: true, raisesLevel: true }),
  "level 0": attributesJson("m", URLS, { isShortScale: true }),
  // It publishes this at any level, and also if it has replaced etcd in place.
  "kvd 1.5": '{"name":"m","clientURLs":["http://127.0.0.1:1"],"shortIndexScale":true}',
  etcd: attributesJson("m", URLS),
};
const KINDS = Object.keys(ATTRIBUTES) as (keyof typeof ATTRIBUTES)[];

test("a new cluster rises only if all its members are founders that request it, and none was removed", () => {
  const cases = KINDS.flatMap((a) => KINDS.flatMap((b) => KINDS.map((c) => [a, b, c])));
  for (const [kinds, hasRemoved] of cases.flatMap((one) => [[one, false] as const, [one, true] as const])) {
    const store = newStore();
    const put = (path: string, value: string) =>
      store.set(path, { dir: false, value, expiration: null, refresh: false });
    for (const [at, kind] of kinds.entries()) {
      const id = parseNodeId(String(at + 1));
      put(`${MEMBERS}/${id}/raftAttributes`, raftAttributesJson(URLS, null));
      if (ATTRIBUTES[kind] !== null) put(attributesPath(id), ATTRIBUTES[kind]);
    }
    if (hasRemoved) put(`${REMOVED}/9`, "");

    const isKept = hasRemoved || kinds.some((kind) => kind !== "founder" && kind !== "unpublished");
    const expected = isKept ? "keep" : kinds.slice(1).includes("unpublished") ? "pending" : "raise";
    expect(foundersGoal(store, parseNodeId("1")), `${kinds.join()} ${hasRemoved}`).toBe(expected);
  }
});
