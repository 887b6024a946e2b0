import { boundsOf } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { prefix, V3Member } from "../../../test/support/v3-watch.ts";
import { RevisionReader } from "./revision-reader.ts";
import { UnsentOutput } from "./unsent-output.ts";

// A write below an existing key moves that key, so its revision has several indexes but one change.
const key = fc.constantFrom("/a", "/a/b", "/d", "/d/a", "/d/b");
const range = fc.oneof(
  key.map((name) => ({ key: name, rangeEnd: "" })),
  fc.constantFrom(prefix("/"), prefix("/d/")),
);
const write = fc.oneof(
  fc.record({ put: key }),
  fc.record({ put: fc.uniqueArray(key, { minLength: 2, maxLength: 3 }) }),
  fc.record({ del: range }),
);
const read = fc.record({ range, extraCount: fc.constantFrom(0, 0, 1, 3) });

test("a batch does not depend on what other watches have read", async () => {
  const reads = fc.array(read, { minLength: 4, maxLength: 8 });
  const property = fc.property(fc.array(write, { minLength: 4, maxLength: 8 }), reads, (writes, requests) => {
    const member = new V3Member();
    member.put("/a");
    for (const step of writes)
      if ("put" in step) member.put(step.put);
      else member.del(step.del.key, step.del.rangeEnd);
    const newReader = () => new RevisionReader(member, member.store.flat, new UnsentOutput(member.metrics));
    const shared = newReader();

    for (const request of requests) {
      const bounds = boundsOf(request.range);
      for (let from = 1; from <= member.store.index; from++) {
        const last = Math.min(from + request.extraCount, member.store.index);

        expect(shared.read(bounds, from, last)).toEqual(newReader().read(bounds, from, last));
      }
    }
  });
  await fc.assert(property);
});
