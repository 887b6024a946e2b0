// Checks that the open directories and the selected key follow any writes and removals in a model tree.

import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { deliver, restartViews } from "../live/view.ts";
import { me } from "../session/me.ts";
import { directory, keepDirectories } from "./directories.ts";
import { nameOf, parentOf } from "./path.ts";
import { show, shown } from "./shown.ts";

vi.mock("../live/live.ts", () => ({ isWatched: () => true }));

const DIRECTORIES = ["/a", "/a/b", "/a/b/c", "/ab"];
const FILES = DIRECTORIES.map((key) => `${key}/f`);
const SETTLE_MS = 1_000;

const anyKey = fc.constantFrom(...DIRECTORIES, ...FILES);
const anyChange = fc.oneof(
  fc.record({ action: fc.constant("set"), key: fc.constantFrom(...FILES) }),
  fc.record({ action: fc.constantFrom("delete", "expire"), key: anyKey }),
);

class Tree {
  readonly keys = new Set([...DIRECTORIES, ...FILES]);
  index = 1;

  node(key: string) {
    const content = FILES.includes(key) ? { value: "v" } : { dir: true };
    return { key, ...content, createdIndex: 1, modifiedIndex: this.index };
  }

  children(key: string): string[] {
    return [...this.keys].filter((one) => parentOf(one) === key).toSorted();
  }

  change(action: string, key: string): void {
    if (action === "set") for (let at = key; at !== ""; at = parentOf(at)) this.keys.add(at);
    else if (!this.keys.delete(key)) return;
    else for (const one of this.keys) if (one.startsWith(`${key}/`)) this.keys.delete(one);
    this.index++;
    deliver([{ action, node: this.node(key) }]);
  }

  respond(url: string, body: string): object {
    const { index } = this;
    const listed = /\/names(\/.*)\/$/.exec(url)?.[1];
    if (listed !== undefined) {
      const names = this.children(listed).map((key) => nameOf(key) + (FILES.includes(key) ? "" : "/"));
      return { index, names, beginnings: null };
    }
    const key: string = JSON.parse(body).reads[0].key.replace(/\/$/, "");
    return { ok: true, index, reads: [this.keys.has(key) ? this.node(key) : null], writes: [] };
  }
}

test("the open directories and the selected key equal the tree after each change, without a poll", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  vi.stubGlobal("document", { hidden: false });
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  const user = { kind: "open", name: null, isRoot: true, isReadOnly: false, isGateway: false } as const;
  me.value = { ...user, read: ["/*"], write: [], index: 1 };

  await fc.assert(
    fc.property(anyKey, fc.array(anyChange, { maxLength: 6 }), async (selected, changes) => {
      const tree = new Tree();
      vi.stubGlobal("fetch", async (url: string, { body }: { body: string }) =>
        Response.json(tree.respond(url, body)),
      );
      restartViews(tree.index);
      keepDirectories(new Set(DIRECTORIES));
      show(selected);
      try {
        await vi.advanceTimersByTimeAsync(SETTLE_MS);
        for (const { action, key } of changes) {
          tree.change(action, key);
          const kind = FILES.includes(selected) ? "value" : "directory";
          expect(shown.value.kind).toBe(tree.keys.has(selected) ? kind : "missing");
          await vi.advanceTimersByTimeAsync(SETTLE_MS);
          expect(DIRECTORIES.map(namesIn)).toEqual(DIRECTORIES.map((one) => tree.children(one).map(nameOf)));
        }
      } finally {
        keepDirectories(new Set());
        show("");
      }
    }),
  );
});

function namesIn(key: string): (string | undefined)[] {
  const names = directory(key)?.names;
  return Array.from({ length: names?.count ?? 0 }, (_, at) => names?.at(at));
}
