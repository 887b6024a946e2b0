// Reads the files of `apply` and `diff`, and merges them into one tree.

import type { Call } from "../cli/command.ts";
import { fileFormatOf } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { parseEntries } from "../dump/read.ts";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { FILE_FLAGS, parseOptionsOf } from "./file-flags.ts";
import { detectFormat, guessFormat, parseFile } from "./formats.ts";
import { Tree } from "./tree.ts";
import { nameSome } from "../io/pluralize.ts";
import { readInput } from "../cli/arguments.ts";

interface Layer {
  readonly file: string;
  readonly text: string;
}

/** The formats on which each flag has an effect. */
const FLAG_FORMATS = { lists: ["yaml", "json"], documents: ["yaml"], variables: ["yaml", "json", "env"] };

/** Returns the keys that the --file flags describe. */
export async function readFiles(call: Call): Promise<Tree> {
  return mergeLayers(await readLayers(call), call);
}

/** Like {@link readFiles}, but a single file may also be anything that `import` accepts, under any name. */
export async function readComparable(call: Call): Promise<readonly Entry[]> {
  const { flags, printer } = call;
  const layers = await readLayers(call);
  const [only] = layers;
  const isPlain = !FILE_FLAGS.some(({ name }) => flags.has(name) && flags.text(name) !== "jsonl");
  if (only !== undefined && layers.length === 1 && isPlain && /^\s*(?:[{[]|Password: |$)/.test(only.text)) {
    try {
      const warnings: string[] = [];
      const entries = parseEntries(only.text, (text) => warnings.push(text));
      for (const text of warnings) printer.warn(text);
      return entries;
    } catch (error) {
      if (!(error instanceof KvctlError) || (guessFormat(only.file, only.text) ?? "jsonl") === "jsonl")
        throw error;
    }
  }
  return [{ key: "", value: null, ttl: null }, ...(await mergeLayers(layers, call)).entries.values()];
}

async function readLayers(call: Call): Promise<Layer[]> {
  const files = call.flags.texts("file");
  if (files.indexOf("-") !== files.lastIndexOf("-")) throw argumentError("--file - can be given only once");
  const layers: Layer[] = [];
  for (const file of files) layers.push({ file, text: await readInput(file, call, "the file") });
  return layers;
}

async function mergeLayers(layers: readonly Layer[], { flags, printer }: Call): Promise<Tree> {
  const tree = new Tree();
  const environment = new Map(Object.entries(process.env));
  const options = parseOptionsOf(flags, (name) => environment.get(name));
  const givenFormat = fileFormatOf(flags.text("format"));
  const formats = new Set<string>();
  for (const { file, text } of layers) {
    const prefix = layers.length > 1 ? `${file}: ` : "";
    const warn = (problem: string): void => printer.warn(prefix + problem);
    try {
      const format = givenFormat ?? detectFormat(file, text);
      const layer = await parseFile(text, format, warn, options);
      // A failed `generate > base.yaml` leaves an empty file.
      if (layers.length > 1 && flags.has("prune") && text.trim() === "")
        throw argumentError("the file is empty, so --prune would delete its keys; omit it, or add a comment");
      if (format === "env")
        for (const [key, { value }] of layer.entries) environment.set(key.slice(1), value ?? "");
      tree.overlay(layer, warn);
      formats.add(format);
    } catch (cause) {
      if (!(cause instanceof KvctlError)) throw cause;
      throw new KvctlError(
        cause.code,
        cause.message.replace(/^Error: +/, (start) => start + prefix),
        { cause },
      );
    }
  }
  for (const [name, affected] of Object.entries(FLAG_FORMATS)) {
    if (flags.has(name) && !affected.some((format) => formats.has(format)))
      printer.warn(`--${name} is ignored, because it applies only to ${affected.join(", ")} files`);
  }
  const empty = tree.emptyMappings();
  if (options.lists === "keys") for (const key of empty) tree.entries.set(key, { key, value: "", ttl: null });
  else if (empty.length > 0) {
    printer.warn(
      `${nameSome(empty.map(onOneLine))}: an empty mapping becomes an empty directory, which Traefik and other Consul clients do not see; for them, pass --lists keys`,
    );
  }
  return tree;
}
