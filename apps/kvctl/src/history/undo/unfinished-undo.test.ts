import { VERSION_KEY } from "@kv/server/internal/history";
import { expect, test } from "vitest";
import { TestMember } from "../../../test/support/member.ts";
import { markUnfinished, readUnfinished } from "./unfinished-undo.ts";

test("an interrupted undo belongs only to its own root, although others share the directory of its run", async () => {
  await using member = await new TestMember().start();
  const connection = { client: member.client, signal: new AbortController().signal };
  await member.client.keys.set(`/app${VERSION_KEY}`, "step");
  await markUnfinished(connection, "/app", "/app/db", 7);

  const roots = ["/app/db", "/app", "/app/d", "/app/db/users"];
  const names = await Promise.all(roots.map((root) => readUnfinished(connection, "/app", root)));

  expect(names).toEqual([7, undefined, undefined, undefined]);
});
