// Renders help text.

import type { Command, CommandTree } from "./command.ts";
import { HELP_FLAG, dashed } from "../flags/flags.ts";
import type { Flag } from "../flags/flags.ts";

/** The column at which help text wraps. */
const WIDTH = 80;

const HELP_ROW: Row = ["help", "show help for a command"];

/** Renders help for the program or a command group. `path` is its full name, such as `kvctl member`. */
export function groupHelp(path: string, group: CommandTree, globalFlags: readonly Flag[] = []): string {
  const usage = globalFlags.length > 0 ? "[global flags] COMMAND [flags] [arguments]" : "COMMAND";
  const sections = Object.entries(group.sections ?? { Commands: group.commands });
  const nameWidth = Math.max(...group.commands.map(({ name }) => name.length));
  return [
    ...opening(`${path} ${usage}`, group.summary),
    ...sections.flatMap(([heading, commands], at) => {
      const rows = commands.map(({ name, summary }): Row => [name, summary]);
      return section(heading, at === sections.length - 1 ? [...rows, HELP_ROW] : rows, nameWidth);
    }),
    ...section(globalFlags.length > 0 ? "Global flags" : "Flags", [...globalFlags, HELP_FLAG].map(flagRow)),
    "",
    `Run '${path} help COMMAND' for the flags and arguments of a command.`,
    "",
  ].join("\n");
}

/** Renders help for a command. `path` is its full name, such as `kvctl member add`. */
export function commandHelp(path: string, { usage, summary, details, example, flags }: Command): string {
  return [
    ...opening(`${path} [flags] ${usage}`.trimEnd(), summary),
    ...(details === undefined ? [] : ["", ...wrap(details, WIDTH)]),
    ...section("Flags", [...flags, HELP_FLAG].map(flagRow)),
    "",
    "Example:",
    `  ${example}`,
    "",
  ].join("\n");
}

type Row = readonly [term: string, explanation: string];

function opening(usage: string, summary: string): readonly string[] {
  return [
    `Usage: ${usage}`,
    "",
    ...wrap(
      `${summary}.`.replace(/^./, (letter) => letter.toUpperCase()),
      WIDTH,
    ),
  ];
}

/** Renders a heading followed by two aligned columns. */
function section(heading: string, rows: readonly Row[], termWidthMin = 0): readonly string[] {
  const width = Math.max(termWidthMin, ...rows.map(([term]) => term.length)) + 4;
  const lines = rows.flatMap(([term, explanation]) => {
    const [first = "", ...others] = wrap(explanation, WIDTH - width);
    return [`  ${term}`.padEnd(width) + first, ...others.map((line) => " ".repeat(width) + line)];
  });
  return ["", `${heading}:`, ...lines];
}

/** Renders a flag's row, with a term such as `-o, --output <text>`. */
function flagRow({ name, short, kind, help }: Flag): Row {
  const names = short === undefined ? dashed(name) : `${dashed(short)}, ${dashed(name)}`;
  if (kind === "boolean") return [names, help];
  return [`${names} <${kind === "texts" ? "text" : kind}>`, help];
}

/** Wraps `text` at spaces into lines of at most `width` characters. Longer words are not split. */
function wrap(text: string, width: number): readonly string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > width) {
      lines.push(line);
      line = word;
    } else line = line === "" ? word : `${line} ${word}`;
  }
  return [...lines, line];
}
