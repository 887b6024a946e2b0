import { describe, expect, test } from "vitest";
import { StoreEvent, type NodeExtern } from "@kv/store";
import { LongValues } from "./long-values.ts";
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

/** The event of a write in place of what `read` gives. */
function write(fields: Partial<NodeExtern>, before: Partial<NodeExtern> = {}): StoreEvent {
  const event = read({ value: "w".repeat(MEGABYTE), modifiedIndex: 6, createdIndex: 6, ...fields });
  return new StoreEvent("set", event.node, read(before).node, 10, { refresh: false });
}

type Body = Awaited<ReturnType<LongValues["body"]>>;

function textOf(body: Body): string {
  return typeof body === "string" ? body : body.map((piece) => Buffer.from(piece).toString()).join("");
}

/** The first bytes in a body of a quoted value that consists of `letter`. */
function valueIn(body: Body, letter: string): Uint8Array | undefined {
  const isOfLetter = (piece: string | Uint8Array): boolean =>
    typeof piece !== "string" && piece.length > 1 && piece.at(-2) === letter.charCodeAt(0);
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

test.each(FIELDS)("%s reads as it is printed, the second time too", async (_, fields) => {
  const values = new LongValues();
  const event = read(fields);

  const bodies = await Promise.all([values.body(event), values.body(event)]);
  const later = await values.body(event);

  for (const body of [...bodies, later]) expect(textOf(body) === keyEventJson(event)).toBe(true);
});

describe.each(FIELDS)("in place of %s", (_, before) => {
  test.each(FIELDS)("%s is printed with what was there", async (__, fields) => {
    const key = fields.key ?? before.key ?? "/1/a";
    const events = [
      read({ ...before, key }),
      write({ ...fields, key }, { ...before, key }),
      read({ ...fields, key }),
    ];
    const values = new LongValues();

    for (const event of events) expect(textOf(await values.body(event)) === keyEventJson(event)).toBe(true);
  });
});

test("a version of a long value is quoted once: by who reads it, writes it or writes over it", async () => {
  const values = new LongValues();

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

test("what needs escapes is kept when it is shown again, and then holds no memory beyond its own", async () => {
  const values = new LongValues();
  const event = read({ value: `"${"v".repeat(16_384)}` });

  const [first, second, third] = [values.body(event), values.body(event), values.body(event)];

  expect(valueIn(await first, "v")).toBeUndefined();
  expect(valueIn(await second, "v")?.buffer.byteLength).toBe(16_388);
  expect(valueIn(await third, "v") === valueIn(await second, "v")).toBe(true);
});

test("what needs none is never copied", async () => {
  const values = new LongValues();
  const event = read({ value: "v".repeat(16_384) });
  await values.body(event);

  expect(await values.body(event)).toContain(event.node.value);
});

test.each<[string, Partial<NodeExtern>]>([
  ["a later version", { value: "w".repeat(MEGABYTE), modifiedIndex: 6 }],
  ["a file made anew", { value: "w".repeat(MEGABYTE), modifiedIndex: 5, createdIndex: 5 }],
  ["another file", { key: "/1/b", value: "w".repeat(MEGABYTE) }],
])("%s is not taken for the one that is kept", async (_, fields) => {
  const values = new LongValues();
  await values.body(read({}));

  expect(textOf(await values.body(read(fields)))).toBe(keyEventJson(read(fields)));
});

test("at most 16 MiB are kept: who was read least recently goes, and longer ones never come", async () => {
  const values = new LongValues();
  const keys = Array.from({ length: 15 }, (_, n) => `/1/${n}`);
  const quoted = async (key: string): Promise<Uint8Array | undefined> =>
    valueIn(await values.body(read({ key })), "v");
  const first = [];
  for (const key of keys) first.push(await quoted(key));
  await quoted("/1/0");
  await values.body(read({ key: "/1/huge", value: "v".repeat(17 * MEGABYTE) }));

  await quoted("/1/one-more");

  // Reading "/1/1" again to look at it puts "/1/2" out, and so on: only the one that was used is still there.
  expect((await quoted("/1/0")) === first[0]).toBe(true);
  expect((await quoted("/1/1")) === first[1]).toBe(false);
});
