// Generates the man page and shell completions from a program's own flag and command tables.
//
//   node scripts/release/manual-pages.mjs kvd|kvctl    writes into apps/NAME/dist/

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { completionsOf } from "./shell-completion.mjs";

const ROOT = resolve(import.meta.dirname, "../..");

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
  const { DOCUMENTED_FLAGS } = await import("../../apps/kvd/src/config/flags.ts");
  const flags = DOCUMENTED_FLAGS.map(([flag, { section: title, initial, isBoolean, description }]) => ({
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
      "Starts a cluster member, proxy or gateway. A member can take over an etcd 2 data directory in place. " +
        "kvd runs in the foreground and logs to standard error.",
    ),
    ".SH OPTIONS\nEach flag is shown with its default value.\n",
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
      "Every flag can be set as an environment variable, such as ETCD_DATA_DIR for --data-dir. " +
        "Command-line flags take precedence.",
    ),
    section(
      "EXIT STATUS",
      "0 if the member was removed from the cluster, 1 if kvd fails to start or hits a fatal error, and 2 for " +
        "invalid usage. After a graceful shutdown, kvd terminates with the signal that it received.",
    ),
    section("SEE ALSO", `${bold("kvctl")}(1)`),
  ];
  return { parts, completions: completionsOf("kvd", flags) };
}

async function kvctl() {
  const { COMMANDS } = await import("../../apps/kvctl/src/commands.ts");
  const { GLOBAL_FLAGS, VERSION_FLAG } = await import("../../apps/kvctl/src/flags/global-flags.ts");
  const { HELP_FLAG } = await import("../../apps/kvctl/src/flags/flags.ts");
  const { COMPLETION_SCRIPTS } = await import("../../apps/kvctl/src/completion/scripts.ts");
  const all = COMMANDS.flatMap((command) =>
    "commands" in command
      ? command.commands.map((one) => ({ ...one, name: `${command.name} ${one.name}` }))
      : [command],
  );
  const parts = [
    section("NAME", "kvctl \\- command-line client for kv, a replicated key-value store"),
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
        `.PP\nExample: ${bold(command.example)}\n`,
      ].join(""),
    ),
    ".SH EXIT STATUS\n",
    ...[
      "success",
      "invalid usage, or a failed member, user, role or auth command",
      "no endpoint is reachable",
      "the data directory is unreadable",
      "the server returned an error or stopped responding",
      "the cluster is unhealthy, or the data directory is corrupt",
      "the subtrees or data directories differ",
      "the directory contains no member data",
      "the data directory is incomplete",
      "the data directory is not ready for etcd 3.6",
    ].map((meaning, status) => item(bold(String(status)), meaning)),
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

/** Escapes text for roff: backslashes, hyphens, non-ASCII characters, and a leading dot or quote. */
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
