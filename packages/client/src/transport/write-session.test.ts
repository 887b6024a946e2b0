import * as fc from "fast-check";
import { expect, test } from "vitest";
import { WriteSession } from "./write-session.ts";

test("the fence holds exactly while the cluster would accept a late copy of an abandoned write", async () => {
  const ends = fc.array(fc.record({ pick: fc.nat(), isAbandoned: fc.boolean() }), { maxLength: 12 });
  await fc.assert(
    fc.property(ends, (steps) => {
      const session = new WriteSession();
      const pending = steps.map(() => session.begin());
      const abandoned: number[] = [];
      for (const { pick, isAbandoned } of steps) {
        const number = pending.splice(pick % pending.length, 1)[0]!;
        if (isAbandoned) abandoned.push(number);

        session.end(number, isAbandoned);

        const firstPending = pending[0] ?? steps.length + 1;
        expect(session.firstPending).toBe(firstPending);
        expect(session.fence !== null).toBe(abandoned.some((late) => late >= firstPending));
      }
    }),
    { numRuns: 500 },
  );
});
