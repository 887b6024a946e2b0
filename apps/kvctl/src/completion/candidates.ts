// Generates the shell functions that the bash and zsh scripts share.

import { dashed } from "../flags/flags.ts";
import { flagNames, flagValue } from "./spec.ts";
import type { CompletionContext } from "./spec.ts";

/**
 * Generates `_kvctl_candidates WORD…`. The function prints the completions of the last word, or of its value
 * if it is `--flag=…`, and fails if a file name is expected.
 */
export function candidatesFunction(places: readonly CompletionContext[]): string {
  return `# Sets value to what the flag $2 takes behind the words $1: words, or "file", or "any", or nothing.
_kvctl_value() {
  set -- "$1" "\${2#-}"
  case "$1|\${2#-}" in
${places.flatMap(valueCases).join("\n")}
  *) value="" ;;
  esac
}

# Prints what may stand in place of the last word given, or behind its =. Fails where that is a file name.
_kvctl_candidates() {
  local place="" value=""
  while [ $# -gt 1 ]; do
    if [ -n "$value" ]; then
      value=""
    else
      case "$1" in
      --) return 1 ;;
      -*) _kvctl_value "$place" "$1" ;;
      *) place="$place$1 " ;;
      esac
    fi
    shift
  done
  case "$value|$1" in
  "|-"*=*) _kvctl_value "$place" "\${1%%=*}"; : "\${value:=any}" ;;
  esac
  case "$value" in
  "") ;;
  file) return 1 ;;
  any) return 0 ;;
  *) echo "$value"; return 0 ;;
  esac
  case "$place|$1" in
${places.flatMap(candidateCases).join("\n")}
  esac
}`;
}

/** Generates one `case` branch for each kind of flag value in a context. */
function valueCases(place: CompletionContext): readonly string[] {
  const patterns = new Map<string, string[]>();
  for (const flag of place.flags) {
    const value = flagValue(flag);
    if (value === "none") continue;
    const text = typeof value === "string" ? value : value.join(" ");
    const names = flagNames(flag).map((name) => `${prefixPattern(place)}|${name}"`);
    patterns.set(text, [...(patterns.get(text) ?? []), ...names]);
  }
  return [...patterns].map(([value, alternatives]) => `  ${alternatives.join("|")}) value="${value}" ;;`);
}

/** Generates the `case` branches for a context's flags, file names and words. */
function candidateCases(place: CompletionContext): readonly string[] {
  const flags = place.flags.flatMap(flagNames).map(dashed);
  const words = place.words.map(({ name }) => name);
  return [
    ...(flags.length > 0 ? [`  ${prefixPattern(place)}|-"*) echo "${flags.join(" ")}" ;;`] : []),
    ...(place.takesFiles ? [`  ${prefixPattern(place)}|"*) return 1 ;;`] : []),
    ...(words.length > 0 ? [`  "${place.path}|"*) echo "${words.join(" ")}" ;;`] : []),
  ];
}

/** Returns an unterminated pattern for the preceding words. It allows arguments before a command's flags. */
function prefixPattern({ path, isCommand }: CompletionContext): string {
  return `"${path}${isCommand ? '"*"' : ""}`;
}
