import * as fc from "fast-check";
import { expect, test } from "vitest";
import { bodyOf, fakeRequest } from "../../test/support/http/fake-request.ts";
import { put, V3Client } from "../../test/support/http/v3-client.ts";

const COMPACT = "/kv/compaction";
const COMPACTED = /required revision has been compacted/;
const RANGE = { key: "/alice/", range_end: "/alice0" };
const LAST = "last-value";

const decode = (text: string) => text.replaceAll(/"value":"(.*?)"/g, (_, value) => `"${atob(value)}"`);
const shown = (values: string[], text = "") => values.filter((value) => text.includes(value));

/** Reads a response until it has `end`, or to its end. */
async function readUntil(
  v3: V3Client,
  request: ReturnType<typeof fakeRequest>,
  end: RegExp,
): Promise<string> {
  const response = await v3.handler(request);
  const { body } = response;
  if (typeof body !== "object" || body === null || !(Symbol.asyncIterator in body)) return bodyOf(response);
  let text = "";
  for await (const chunk of body) if (end.test((text += Buffer.from(chunk)))) break;
  return text;
}

/** Returns what each route that has past values shows to a user, from an index on. */
async function pastValues(v3: V3Client, user: string, from: number): Promise<Record<string, string>> {
  const headers = { authorization: `Basic ${btoa(`${user}:secret`)}` };
  const get = (url: string, end = new RegExp(LAST)) =>
    readUntil(v3, fakeRequest("GET", url, { headers }), end);
  const create_request = {
    key: btoa(RANGE.key),
    range_end: btoa(RANGE.range_end),
    prev_kv: true,
    start_revision: from,
  };
  const watch = v3.requestOf("/watch", JSON.stringify({ create_request }), headers);
  return {
    history: await get(`/kv/history/alice?recursive=true&from=${from}`, /"end"/),
    readable: await get(`/kv/history/?recursive=true&readable=true&from=${from}`, /"end"/),
    stream: await get(`/kv/watch?key=/alice&recursive=true&from=${from}`),
    waitIndex: await get(`/v2/keys/alice/?wait=true&recursive=true&stream=true&waitIndex=${from}`),
    range: decode(
      JSON.stringify(await v3.post("/kv/range", { ...RANGE, revision: from }, headers.authorization)),
    ),
    watch: decode(await readUntil(v3, watch, new RegExp(`${btoa(LAST)}|"canceled"`))),
  };
}

test("after a Compact, only root's history has the values that were gone at its revision", async () => {
  const keys = fc.uniqueArray(fc.constantFrom("/alice/a", "/alice/b", "/alice/dir/c"), { minLength: 1 });
  const writes = fc.array(fc.record({ keys, isDelete: fc.boolean() }), { minLength: 1, maxLength: 6 });
  const { v3, root } = await V3Client.withUsers();
  let count = 0;
  const property = fc.property(writes, writes, fc.nat(), async (before, after, start) => {
    const written: string[] = [];
    const write = async (step: (typeof before)[number]): Promise<number> => {
      const success = step.keys.map((key) => {
        if (step.isDelete) return { request_delete_range: { key } };
        written.push(`value-${count++}.`);
        return put(key, { value: written.at(-1) });
      });
      return Number((await v3.post("/kv/txn", { success }, root))["header"].revision);
    };
    const first = await write({ keys: ["/alice/a"], isDelete: false });
    let floor = first;
    for (const step of before) floor = await write(step);
    const { kvs = [] } = await v3.post("/kv/range", RANGE, root);
    const gone = written.filter((value) => !kvs.some((kv: { value: string }) => atob(kv.value) === value));
    const oldCount = written.length;
    for (const step of after) await write(step);
    expect(await v3.post(COMPACT, { revision: floor }, root)).toMatchObject({ status: 200 });
    await v3.post("/kv/put", { key: "/alice/z", value: LAST }, root);
    const from = first + (start % (floor + 2 - first));

    const [ofAlice, ofRoot] = [await pastValues(v3, "alice", from), await pastValues(v3, "root", first)];
    await v3.post("/kv/deleterange", RANGE, root);
    await v3.post(COMPACT, { revision: v3.api.server.etcdIndex }, root);

    const later = written.slice(oldCount);
    for (const [route, text] of Object.entries(ofAlice)) expect(shown(gone, text), route).toEqual([]);
    for (const route of ["history", "readable", "stream"])
      expect(shown(later, ofAlice[route]), route).toEqual(later);
    for (const route of ["history", "stream", "waitIndex"])
      expect(shown(written, ofRoot[route]), route).toEqual(written);
    expect(ofAlice["stream"]!.includes("event: gap")).toBe(from <= floor);
    expect(ofAlice["waitIndex"]!.includes('"errorCode":401')).toBe(from <= floor);
    expect(COMPACTED.test(ofAlice["range"]!)).toBe(from < floor);
    expect(COMPACTED.test(ofRoot["range"]!)).toBe(first < floor);
    expect(ofAlice["watch"]!.includes(`"compact_revision":"${floor}"`)).toBe(from < floor);
    expect(shown(later, ofAlice["watch"])).toEqual(from < floor ? [] : later);
  });
  await fc.assert(property, { numRuns: 25 });
});

test("a past read obeys the floor in every position of a transaction", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const key = "/alice/a";
  const write = async (value: string) =>
    Number((await v3.post("/kv/put", { key, value }, root))["header"].revision);
  await write("hidden");
  const floor = await write("visible");
  await write(LAST);
  await v3.post(COMPACT, { revision: floor }, root);
  const current = { request_range: { key } };
  const positions: ((success: object[]) => object[])[] = [
    (success) => success,
    (success) => [current, ...success],
    (success) => [...success, current],
    (success) => [{ request_txn: { success } }],
    (failure) => [{ request_txn: { compare: [{ key, target: "VERSION", version: 0 }], failure } }],
  ];

  for (const outer of positions)
    for (const inner of positions)
      for (const range of [{ key }, RANGE]) {
        const at = (revision: number) => outer(inner([{ request_range: { ...range, revision } }]));
        const read = async (success: object[]) =>
          decode(JSON.stringify(await v3.post("/kv/txn", { success }, alice)));
        expect(await read(at(floor))).toContain("visible");
        expect(await read(at(floor - 1))).toMatch(COMPACTED);
        expect(await read([...at(floor - 1), put("/alice/b")])).toMatch(COMPACTED);
      }
});

test("concurrent calls leave the floor at the highest revision, which only root may raise", async () => {
  const { v3, root, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  const revisions = [-2, 0, -1, -3].map((offset) => server.etcdIndex + offset);
  for (const token of [alice, undefined])
    expect((await v3.post(COMPACT, { revision: revisions[1] }, token))["status"]).not.toBe(200);

  const replies = await Promise.all(revisions.map((revision) => v3.post(COMPACT, { revision }, root)));

  expect(replies[1]).toMatchObject({ status: 200 });
  for (const { status, message } of replies) expect(status === 200 || COMPACTED.test(message)).toBe(true);
  expect(await v3.post("/maintenance/hashkv", {}, root)).toMatchObject({
    compact_revision: `${revisions[1]}`,
  });
  expect((await v3.post(COMPACT, { revision: revisions[1] }, root))["message"]).toMatch(COMPACTED);
  expect((await v3.post(COMPACT, { revision: server.etcdIndex + 1 }, root))["message"]).toMatch(
    /future revision/,
  );
});
