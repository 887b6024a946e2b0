// Defines and parses the flags that control how `apply` and `diff` read files.

import type { Flag, FlagValues } from "../flags/flags.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Lookup } from "./references.ts";

export const FILE_FLAGS: readonly Flag[] = [
  {
    name: "file",
    kind: "texts",
    help: "the file, or - for standard input; if repeated, later files override earlier ones",
  },
  { name: "format", kind: "text", help: "yaml, json, env or jsonl (default: from the file name)" },
  {
    name: "lists",
    kind: "text",
    help: "json (default) stores a list as one value; keys stores it as numbered keys, and {} as an empty value, as Traefik expects",
  },
  { name: "documents", kind: "text", help: "the YAML documents to merge: all, or numbers such as 1,3" },
  {
    name: "variables",
    kind: "text",
    help: "expand replaces ${NAME} from the environment; keep stores it as text (default for YAML and JSON)",
  },
];

export interface ParseOptions {
  /** Default: `json`. */
  readonly lists?: "json" | "keys" | undefined;
  /** The documents to merge if a file has several, counted from 1. Default: such a file is an error. */
  readonly documents?: "all" | readonly number[] | undefined;
  /** A function expands references. Default: they are an error in a .env file, and text elsewhere. */
  readonly variables?: "keep" | Lookup | undefined;
}

/** The options of `export --format yaml` and `json`. */
export interface DocumentOptions extends Pick<ParseOptions, "lists"> {
  /** `typed` prints numbers, booleans and lists without quotes. Default: `typed` for YAML, and `text` for JSON. */
  readonly scalars?: "typed" | "text" | undefined;
}

/** @throws {KvctlError} E_ARGUMENT or E_USAGE for an invalid value */
export function parseOptionsOf(flags: FlagValues, lookup: Lookup): ParseOptions {
  const documents = flags.text("documents");
  if (!/^(?:all|[1-9]\d*(?:,[1-9]\d*)*)$/.test(documents ?? "all"))
    throw argumentError("--documents must be all, or numbers from 1, such as 1,3");
  const variables = flags.choice("variables", ["expand", "keep"]);
  return {
    lists: flags.choice("lists", ["json", "keys"]),
    documents: documents === "all" ? documents : documents?.split(",").map(Number),
    variables: variables === "expand" ? lookup : variables,
  };
}
