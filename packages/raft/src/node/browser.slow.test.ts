// Runs the script of examples/browser in a VM context with a minimal fake DOM.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createContext, runInContext } from "node:vm";
import { build } from "rolldown";
import { expect, onTestFinished, test } from "vitest";

const FOLDER = join(import.meta.dirname, "../../examples/browser");

/** The part of a DOM element that the page uses. */
class Element {
  textContent = "";
  click: () => void = () => {};

  addEventListener(_: "click", listener: () => void): void {
    this.click = listener;
  }
}

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise((resolve) => setTimeout(resolve, 10));
}

test("the browser example elects a leader, counts and fails over", async () => {
  const { output } = await build({
    input: join(FOLDER, "page.js"),
    resolve: {
      alias: {
        "@kv/raft/node": join(import.meta.dirname, "index.ts"),
        "@kv/raft": join(import.meta.dirname, "../index.ts"),
      },
    },
    write: false,
    output: { format: "iife" },
  });
  const html = readFileSync(join(FOLDER, "index.html"), "utf8");
  const names = [...html.matchAll(/ id="(\w+)"/g)].map(([, name]) => name!);
  const elements = new Map(names.map((name) => [name, new Element()]));
  const timers: NodeJS.Timeout[] = [];
  onTestFinished(() => timers.forEach(clearTimeout));
  const keep = (timer: NodeJS.Timeout): NodeJS.Timeout => timers[timers.push(timer) - 1]!;
  const context = createContext({
    document: { getElementById: (name: string) => elements.get(name) },
    setTimeout: (run: () => void, ms: number) => keep(setTimeout(run, ms)),
    setInterval: (run: () => void, ms: number) => keep(setInterval(run, ms)),
    clearTimeout,
    performance,
    TextEncoder,
    TextDecoder,
  });
  const text = (name: string): string => elements.get(name)!.textContent;
  const leaders = (): string[] => ["1", "2", "3"].filter((id) => text(`role${id}`) === "leader");
  /** Clicks until a proposal succeeds, since the leader may have changed. */
  const add = async (...expected: string[]): Promise<void> => {
    for (;;) {
      elements.get("answer")!.textContent = "";
      elements.get("add")!.click();
      await until(() => text("answer") !== "");
      if (expected.some((sum) => text("answer").endsWith(`sum is ${sum}`))) return;
    }
  };

  runInContext(output[0].code, context);
  await until(() => leaders().length > 0);
  await add("1");
  await until(() => ["sum1", "sum2", "sum3"].every((name) => text(name) === "1"));
  const [first = ""] = leaders();
  elements.get(`cut${first}`)!.click();
  await until(() => leaders().some((id) => id !== first));
  await add("2", "3"); // a proposal that timed out may still have been applied
  elements.get(`cut${first}`)!.click();
  await until(() => Number(text(`sum${first}`)) > 1);

  expect(text(`cut${first}`)).toBe("cut off");
});
