// Tests how the Keys page's list of changes catches up, against a stubbed fetch.

import { beforeEach, expect, test, vi } from "vitest";
import { streamState } from "../live/live.ts";
import { clearViews, deliver, outdatedCount, restartViews } from "../live/view.ts";
import { me } from "../session/me.ts";
import { changesBelow, changesNote, collectChanges } from "./session-changes.ts";

const USER = {
  kind: "open",
  name: null,
  isRoot: true,
  read: ["/*"],
  write: [],
  isReadOnly: false,
  isGateway: false,
  index: 1,
} as const;

/** The indexes of the server's changes. The last one is its store index. */
let history: readonly number[];

const frame = (type: string, data: object): string => `event: ${type}\ndata: ${JSON.stringify(data)}\n\n`;
const set = (index: number) => ({
  action: "set",
  node: { key: `/${index}`, value: "v", createdIndex: index, modifiedIndex: index },
});
const listed = (): number[] => changesBelow("", 100).map(({ index }) => index);
const settled = () => expect.poll(() => outdatedCount.value).toBe(0);

beforeEach(async () => {
  history = [1, 2];
  vi.stubGlobal("document", { hidden: false });
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  vi.stubGlobal("fetch", async (url: string) => {
    const index = history.at(-1);
    if (url.endsWith("/me")) return Response.json({ index });
    const from = Number(new URL(url).searchParams.get("from"));
    const frames = history
      .filter((at) => at >= from)
      .map((at) => frame("changes", { index: at, events: [set(at)] }));
    return new Response(frames.join("") + frame("progress", { index }));
  });
  me.value = USER;
  streamState.value = "live";
  restartViews(null);
  clearViews();
  collectChanges(1);
  restartViews(2);
  await settled();
});

test("lists the changes that it has missed, even if a newer event arrives before the read returns", async () => {
  history = [1, 2, 3, 4, 5];
  restartViews(4);
  deliver([set(5)]);
  await settled();

  expect([listed(), changesNote(false)]).toEqual([[5, 4, 3, 2], null]);
});

test("drops the changes from before a restore, and reports that the list is incomplete", async () => {
  history = [1_000_000, 1_000_001];
  restartViews(1_000_000);
  deliver([set(1_000_001)]);
  await settled();

  expect([listed(), changesNote(false)]).toEqual([[1_000_001, 1_000_000], "Earlier changes may be missing."]);
});

test("keeps its rows while each read continues the previous one, however old they are", async () => {
  const { fetch } = globalThis;
  for (const index of [15_000, 30_000]) {
    vi.stubGlobal("fetch", async (url: string) => {
      if (url.endsWith("/me")) return Response.json({ index });
      return new Response((await (await fetch(url)).text()) + frame("progress", { index }));
    });
    restartViews(index);
    await settled();
  }

  expect([listed(), changesNote(false)]).toEqual([[2], null]);
});
