import { EntryType, MemoryStorage, NONE } from "@kv/raft";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { newRequest } from "../entries/v2/request.ts";
import { V2_KIND } from "../entries/v2/v2-kind.ts";
import { Replay } from "./replay.ts";

const ACCOUNT_PATHS = ["/2/users/a", "/2/roles/a", "/2/enabled", "/0/token_key"];
const OTHER_PATHS = ["/1/a", "/1/2/users/a", "/0/version"];

test("the open account index is that of the last account change after the saved commit index", async () => {
  const wal = fc.array(fc.constantFrom(...ACCOUNT_PATHS, ...OTHER_PATHS), { maxLength: 8 });
  const property = fc.property(wal, fc.nat(), (paths, choice) => {
    const commit = choice % (paths.length + 1);
    const memory = new MemoryStorage();
    memory.append(
      paths.map((path, at) => ({
        term: 1,
        index: at + 1,
        type: EntryType.Normal,
        data: V2_KIND.encode(newRequest("DELETE", path)),
      })),
    );
    memory.setHardState({ term: 1, vote: NONE, commit });
    const lastChange = paths.findLastIndex((path) => ACCOUNT_PATHS.includes(path)) + 1;

    const { openAccountIndex } = new Replay({ peers: null, memory }, () => undefined);

    expect(openAccountIndex).toBe(lastChange > commit ? lastChange : 0);
  });
  await fc.assert(property, { numRuns: 300 });
});
