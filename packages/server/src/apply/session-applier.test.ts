import { Store } from "@kv/store";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { PendingWrite } from "../propose/pending-write.ts";
import { SessionApplier } from "./session-applier.ts";

// If a call is younger than this age, the client sends its write again, so an overstated age applies a write twice.
test("the age of an outdated write counts from the last snapshot", async () => {
  const tag = new PendingWrite(
    {},
    { session: "s", number: 1, firstPending: 1, since: 0 },
    "",
    () => null,
  ).tag();
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(), fc.nat()), { minLength: 1 }), (delays) => {
      const store = new Store({ now: () => 0n });
      let nowMs = 0;
      const applier = new SessionApplier(store, () => nowMs);
      for (const [beforeMs, afterMs] of delays) {
        nowMs += beforeMs;
        store.sessions.load(store.sessions.saveEnded());
        applier.restored();
        nowMs += afterMs;

        expect(applier.check(tag)).toEqual({ kind: "outdated", ageMs: afterMs });
      }
    }),
  );
});
