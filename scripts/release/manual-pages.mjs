// What a program is installed with beside itself: its page for man, and completion for shells. Made of the tables of
// flags and commands that the program reads its own command line by.
//
//   node scripts/manual-pages.mjs kvd|kvctl    writes into apps/NAME/dist/

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { completionsOf } from "./shell-completion.mjs";

const ROOT = resolve(import.meta.dirname, "..");

const [name] = process.argv.slice(2);
const folder = join(ROOT, "apps", name, "dist");
const { version } = JSON.parse(readFileSync(join(folder, "../package.json"), "utf8"));
const made = name === "kvd" ? await kvd() : await kvctl();
writeFileSync(
  join(folder, `${name}.1`),
  `.TH ${name.toUpperCase()} 1 "" "${name} ${version}"\n${made.parts.join("")}`,
);
mkdirSync(join(folder, "completion"), { recursive: true });
for (const [shell, script] of Object.entries(made.completions))
  writeFileSync(join(folder, "completion", `${name}.${shell}`), script);

async function kvd() {
  const { FLAGS } = await import("../apps/kvd/src/flags.ts");
  const flags = Object.entries(FLAGS).map(([flag, { section: title, initial, isBoolean, description }]) => ({
    name: flag,
    title,
    value: isBoolean ? null : initial === "" ? "''" : initial,
    help: description,
  }));
  const titles = [...new Set(flags.map(({ title }) => title))];
  const parts = [
    section("NAME", "kvd \\- a replicated key-value store with etcd's v2 API"),
    section("SYNOPSIS", `${bold("kvd")} [${italic("flags")}]`),
    section(
      "DESCRIPTION",
      "Starts a member of a cluster, or takes over the data directory of an etcd 2 where it stands. " +
        "It runs in the foreground and logs to standard error.",
    ),
    ".SH OPTIONS\nBehind each flag stands its default.\n",
    ...titles.map((title) =>
      [
        `.SS ${text(title)}\n`,
        ...flags
          .filter((flag) => flag.title === title)
          .map(({ name: flag, value, help }) => {
            return item(value === null ? bold(`--${flag}`) : `${bold(`--${flag}`)} ${italic(value)}`, help);
          }),
      ].join(""),
    ),
    section(
      "ENVIRONMENT",
      "Each flag is a variable too: --data-dir is ETCD_DATA_DIR. The command line wins.",
    ),
    section(
      "EXIT STATUS",
      "0 when the cluster has removed the member, 1 when it cannot start or go on, 2 for a mistake on the " +
        "command line. A clean stop ends with the signal that asked for it.",
    ),
    section("SEE ALSO", `${bold("kvctl")}(1)`),
  ];
  return { parts, completions: completionsOf("kvd", flags) };
}

async function kvctl() {
  const { COMMANDS } = await import("../apps/kvctl/src/commands.ts");
  const { GLOBAL_FLAGS, VERSION_FLAG } = await import("../apps/kvctl/src/globals.ts");
  const { HELP_FLAG } = await import("../apps/kvctl/src/flags.ts");
  const { COMPLETION_SCRIPTS } = await import("../apps/kvctl/src/completion-scripts.ts");
  const all = COMMANDS.flatMap((command) =>
    "commands" in command
      ? command.commands.map((one) => ({ ...one, name: `${command.name} ${one.name}` }))
      : [command],
  );
  const parts = [
    section("NAME", "kvctl \\- a command line for etcd's v2 API"),
    section(
      "SYNOPSIS",
      `${bold("kvctl")} [${italic("global flags")}] ${italic("command")} [${italic("flags")}] [${italic("arguments")}]`,
    ),
    ".SH GLOBAL FLAGS\n",
    ...[...GLOBAL_FLAGS, VERSION_FLAG, HELP_FLAG].map(flagItem),
    ".SH COMMANDS\n",
    ...all.map((command) =>
      [
        `.SS ${text(`${command.name} ${command.usage}`.trim())}\n`,
        `${text(sentence(command.summary))}\n`,
        ...command.flags.map(flagItem),
      ].join(""),
    ),
    section("SEE ALSO", `${bold("kvd")}(1)`),
  ];
  const scripts = Object.entries(COMPLETION_SCRIPTS).map(([shell, script]) => [
    shell,
    script({ globalFlags: GLOBAL_FLAGS, commands: COMMANDS }),
  ]);
  return { parts, completions: Object.fromEntries(scripts) };
}

function flagItem({ name: flag, short, kind, help }) {
  const names = [short, flag]
    .filter((one) => one !== undefined)
    .map((one) => bold(`${one.length > 1 ? "--" : "-"}${one}`));
  return item(kind === "boolean" ? names.join(", ") : `${names.join(", ")} ${italic(kind)}`, help);
}

function section(title, content) {
  return `.SH ${title}\n${content.replaceAll(/(?<!\\)-/g, "\\-")}\n`;
}

function item(term, explanation) {
  return `.TP\n${term}\n${text(sentence(explanation))}\n`;
}

function sentence(words) {
  return `${words[0].toUpperCase()}${words.slice(1)}.`;
}

function bold(words) {
  return `\\fB${text(words)}\\fR`;
}

function italic(words) {
  return `\\fI${text(words)}\\fR`;
}

/** For roff, a backslash begins a command everywhere, and a dot or quote at the start of a line; it reads ASCII. */
function text(words) {
  return words
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll(
      /[^\0-\x7f]/gu,
      (letter) => `\\[u${letter.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}]`,
    )
    .replace(/^(?=[.'])/, "\\&");
}
