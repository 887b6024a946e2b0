// Checks the generated text. test/process/completion-shells.test.ts runs the scripts in real shells.

import { expect, test } from "vitest";
import { COMMANDS } from "../commands.ts";
import { COMPLETION_SCRIPTS } from "./scripts.ts";
import { flagValue } from "./spec.ts";
import { GLOBAL_FLAGS } from "../flags/global-flags.ts";

const COMPLETABLE = { globalFlags: GLOBAL_FLAGS, commands: COMMANDS };
const LEAVES = COMMANDS.flatMap((command) => ("commands" in command ? command.commands : [command]));
const FLAGS = [...GLOBAL_FLAGS, ...LEAVES.flatMap(({ flags }) => flags)];

test.each(["bash", "zsh", "fish"] as const)("the %s script contains every command and flag", (shell) => {
  const script = COMPLETION_SCRIPTS[shell](COMPLETABLE);

  for (const { name } of [...COMMANDS, ...LEAVES, ...FLAGS]) {
    expect(script).toMatch(new RegExp(`(?:^|[\\s"-])${name}(?:$|[\\s"|)])`, "m"));
  }
});

test("flags that take a value and end in -file or -dir complete file names", () => {
  const named = FLAGS.filter(({ name, kind }) => kind !== "boolean" && /-(?:file|dir)$/.test(name));

  for (const flag of named) expect([flag.name, flagValue(flag)]).toEqual([flag.name, "file"]);
});

test("the fish script escapes quotes in descriptions", () => {
  const flag = { name: "f", kind: "boolean", help: "it's" } as const;

  expect(COMPLETION_SCRIPTS.fish({ globalFlags: [flag], commands: [] })).toContain(
    String.raw`-o f -d 'it\'s'`,
  );
});
