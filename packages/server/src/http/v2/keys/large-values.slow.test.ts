import process from "node:process";
import { describe, expect, test } from "vitest";
import { StoreEvent, type NodeExtern } from "@kv/store";
import { LargeValues } from "./large-values.ts";
import { keyEventJson } from "./write-key-event.ts";

const MEGABYTE = 1024 * 1024;

function read(fields: Partial<NodeExtern>): StoreEvent {
  const node: NodeExtern = {
    key: "/1/a",
    value: "v".repeat(MEGABYTE),
    dir: false,
    expiration: null,
    ttl: 0,
    nodes: null,
    modifiedIndex: 5,
    createdIndex: 4,
    ...fields,
  };
  return new StoreEvent("get", node, null, 9, { refresh: false });
}

/** Returns a set event that overwrites the node from `read`. */
function write(fields: Partial<NodeExtern>, before: Partial<NodeExtern> = {}): StoreEvent {
  const event = read({ value: "w".repeat(MEGABYTE), modifiedIndex: 6, createdIndex: 6, ...fields });
  return new StoreEvent("set", event.node, read(before).node, 10, { refresh: false });
}

type Body = Awaited<ReturnType<LargeValues["body"]>>;

function textOf(body: Body): string {
  return typeof body === "string" ? body : body.map((chunk) => Buffer.from(chunk).toString()).join("");
}

/** Returns the first buffer in `body` that holds a quoted value made of `letter`. */
function valueIn(body: Body, letter: string): Uint8Array | undefined {
  const isOfLetter = (chunk: string | Uint8Array): boolean =>
    typeof chunk !== "string" && chunk.length > 1 && chunk.at(-2) === letter.charCodeAt(0);
  const found = typeof body === "string" ? undefined : body.find(isOfLetter);
  return typeof found === "string" ? undefined : found;
}

const FIELDS: readonly [string, Partial<NodeExtern>][] = [
  ["a short value", { value: "v" }],
  ["a long value", {}],
  ["a value that is printed at once", { value: '"<é😀\n'.repeat(5_000) }],
  [
    "a long value with characters that are escaped, or have several bytes",
    { value: '"<é😀\n'.repeat(20_000) },
  ],
  ["a long value whose pieces would end in the middle of a character", { value: `a${"😀".repeat(200_000)}` }],
  ["a long value of bytes that are no text", { value: "\udcff".repeat(300_000) }],
  ["a key with characters that are escaped, or have several bytes", { key: '/1/"é😀' }],
  ["a long value with a TTL", { expiration: 1_000_000_000n, ttl: 3 }],
  ["a directory", { value: null, dir: true }],
];

test.each(FIELDS)("serializes %s correctly, also from the cache", async (_, fields) => {
  const values = new LargeValues();
  const event = read(fields);

  const bodies = await Promise.all([values.body(event), values.body(event)]);
  const later = await values.body(event);

  for (const body of [...bodies, later]) expect(textOf(body) === keyEventJson(event)).toBe(true);
});

describe.each(FIELDS)("overwriting %s", (_, before) => {
  // By default, a third of the pairs run, with each node on both sides. CI sets KV_CASES=all.
  const row = FIELDS.findIndex(([, fields]) => fields === before);
  const sample = FIELDS.filter((__, i) => process.env["KV_CASES"] === "all" || (row + i) % 3 === 0);
  test.each(sample)("serializes %s with the previous node", async (__, fields) => {
    const key = fields.key ?? before.key ?? "/1/a";
    const events = [
      read({ ...before, key }),
      write({ ...fields, key }, { ...before, key }),
      read({ ...fields, key }),
    ];
    const values = new LargeValues();

    for (const event of events) expect(textOf(await values.body(event)) === keyEventJson(event)).toBe(true);
  });
});

test("quotes each version of a large value once across reads, writes and overwrites", async () => {
  const values = new LargeValues();

  const first = await values.body(read({}));
  const second = await values.body(write({}));
  const later = { modifiedIndex: 7, createdIndex: 7, value: "x".repeat(MEGABYTE) };
  const third = await values.body(
    write(later, { modifiedIndex: 6, createdIndex: 6, value: "w".repeat(MEGABYTE) }),
  );
  const fourth = await values.body(read(later));

  for (const [letter, one, other] of [
    ["v", first, second],
    ["w", second, third],
    ["x", third, fourth],
  ] as const) {
    expect(valueIn(one, letter)).toBeInstanceOf(Uint8Array);
    expect(valueIn(one, letter) === valueIn(other, letter)).toBe(true);
  }
});

test("caches a value that needs escaping on its second use, in an exactly sized buffer", async () => {
  const values = new LargeValues();
  const event = read({ value: `"${"v".repeat(16_384)}` });

  const [first, second, third] = [values.body(event), values.body(event), values.body(event)];

  expect(valueIn(await first, "v")).toBeUndefined();
  expect(valueIn(await second, "v")?.buffer.byteLength).toBe(16_388);
  expect(valueIn(await third, "v") === valueIn(await second, "v")).toBe(true);
});

test("never copies a value that needs no escaping", async () => {
  const values = new LargeValues();
  const event = read({ value: "v".repeat(16_384) });
  await values.body(event);

  expect(await values.body(event)).toContain(event.node.value);
});

test.each<[string, Partial<NodeExtern>]>([
  ["a later version", { value: "w".repeat(MEGABYTE), modifiedIndex: 6 }],
  ["a file made anew", { value: "w".repeat(MEGABYTE), modifiedIndex: 5, createdIndex: 5 }],
  ["another file", { key: "/1/b", value: "w".repeat(MEGABYTE) }],
])("does not confuse %s with the cached value", async (_, fields) => {
  const values = new LargeValues();
  await values.body(read({}));

  expect(textOf(await values.body(read(fields)))).toBe(keyEventJson(read(fields)));
});

test("caches at most 16 MiB, evicts the least recently used and skips oversized values", async () => {
  const values = new LargeValues();
  const keys = Array.from({ length: 15 }, (_, n) => `/1/${n}`);
  const quoted = async (key: string): Promise<Uint8Array | undefined> =>
    valueIn(await values.body(read({ key })), "v");
  const first = [];
  for (const key of keys) first.push(await quoted(key));
  await quoted("/1/0");
  await values.body(read({ key: "/1/huge", value: "v".repeat(17 * MEGABYTE) }));

  await quoted("/1/one-more");

  // Reading "/1/1" again evicts "/1/2", and so on. Only the recently used entry is certain to remain.
  expect((await quoted("/1/0")) === first[0]).toBe(true);
  expect((await quoted("/1/1")) === first[1]).toBe(false);
});
