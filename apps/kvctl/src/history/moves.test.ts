import { expect, test } from "vitest";
import { planWithMoves } from "./moves.ts";

/** Plans a rollback of `/d`, in which `/app` was a file, and only these files remain. */
function movesOf(...files: string[]) {
  const unknown = { ttl: null, expiration: null, nodes: null, createdIndex: 1, modifiedIndex: 1 };
  const values = new Map([["/app", null], ...files.map((key): [string, string | null] => [key, "v"])]);
  const live = new Map(
    Array.from(values, ([key, value]) => [key, { key: `/d${key}`, value, dir: value === null, ...unknown }]),
  );
  const options = { directory: "/d", keeps: () => false, files: new Set(["/d/app"]) };
  return planWithMoves(live, values, options, () => []);
}

test("a moved file replaces its directory only if no other key remains in it", () => {
  expect(movesOf("/app/~value")).toMatchObject([
    { key: "/app", before: { key: "/d/app/~value" }, move: "up" },
  ]);
  expect(movesOf("/app/~value", "/app/db")).toEqual([]);
});
