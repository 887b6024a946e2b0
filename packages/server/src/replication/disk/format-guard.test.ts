import { EntryType } from "@kv/raft";
import { expect, test } from "vitest";
import { encodeRequest } from "../../entries/v2/request-codec.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { FormatGuard } from "./format-guard.ts";

const put = (path: string, val: string): Uint8Array =>
  encodeRequest({ ...newRequest("PUT", path), val, idHigh: 0xfedc_ba98, idLow: 1 }).slice();
const TXN = Buffer.from("\x08\x81\x01\x12\x03TXN", "latin1");
const MARKED = ["exclude peers", "format", "save", "save"];

test.each<[string, Uint8Array | null, number, string[]]>([
  ["a key", put("/1/0/version", "100.1.0"), 0, ["save", "save"]],
  ["an empty entry", null, 0, ["save", "save"]],
  ["etcd's version", put("/0/version", "2.3.0"), 0, ["save", "save"]],
  ["the version of level 1", put("/0/version", "100.1.0"), 0, MARKED],
  ["the version of level 3", put("/0/version", "100.3.0"), 0, MARKED],
  ["the version of level 4", put("/0/version", "100.4.0"), 0, MARKED],
  ["the version of an unsupported level", put("/0/version", "100.99.0"), 0, MARKED],
  ["a transaction before its snapshot is applied", TXN, 0, MARKED],
  ["any entry at level 3", null, 3, MARKED],
])("saving %s twice", async (_name, data, level, expected) => {
  const calls: string[] = [];
  const record = (name: string) => async (): Promise<void> => {
    await Promise.resolve();
    calls.push(name);
  };
  const guard = new FormatGuard({
    storage: {
      save: async () => void calls.push("save"),
      raiseFormat: record("format"),
      saveSnapshot: record("snapshot"),
      close: record("close"),
    },
    formatLevel: 0,
    featureLevel: () => level,
    onRaise: () => calls.push("exclude peers"),
  });
  const entries = [{ type: EntryType.Normal, term: 1, index: 1, data }];
  const batch = { entries, hardState: null, snapshot: null, mustSync: true };

  await guard.save(batch);
  await guard.save(batch);

  expect(calls).toEqual(expected);
});
