import { MemoryStorage, parseNodeId } from "@kv/raft";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LogId } from "./log-id.ts";

const HALF = fc.stringMatching(/^[0-9a-f]{8}$/);

const logIdOf = (stored: string | null) =>
  new LogId({ id: parseNodeId("a"), memory: new MemoryStorage(), logId: { stored, save: async () => {} } });

test("two log IDs are related only if their first halves are equal", () => {
  fc.assert(
    fc.property(HALF, HALF, HALF, HALF, (head, tail, otherHead, otherTail) => {
      const own = logIdOf(head + tail);

      expect(own.isRelated(head + otherTail)).toBe(true);
      expect(own.isRelated(otherHead + tail)).toBe(otherHead === head);
      expect(logIdOf(null).isRelated(head + tail)).toBe(false);
    }),
  );
});
