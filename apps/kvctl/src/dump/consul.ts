// Converts the output of `consul kv export`: [{"key": "a/b", "flags": 0, "value": "BASE64"}, …].

/** Consul's keys have no leading slash, and a folder's key has a trailing one. */
interface ConsulPair {
  readonly key: string;
  readonly flags?: unknown;
  readonly value?: unknown;
}

/** Reports whether an item of the input comes from Consul. Tools that edit an export often drop `flags`. */
export function isConsulPair(item: unknown): item is ConsulPair {
  const { key, flags, value }: Readonly<Record<string, unknown>> = Object(item);
  if (typeof key !== "string" || key === "") return false;
  if (typeof flags === "number") return true;
  return !key.startsWith("/") && (typeof value === "string" || value === null);
}

/** Converts the pairs of one file, and rejects those that Consul's flat key space allows but a tree does not. */
export class ConsulConverter {
  readonly #isDirectory = new Map<string, boolean>();

  /** Returns a line of the export format. Nonzero flags stay in it, so that they are reported as ignored. */
  convert({ key, flags, value, ...others }: ConsulPair, fail: (problem: string) => Error): object {
    const isFolder = key.endsWith("/");
    const names = (isFolder ? key.slice(0, -1) : key).split("/");
    if (names.includes("")) throw fail(`${JSON.stringify(key)} has an empty path component; rename it`);
    if (isFolder && (value ?? "") !== "")
      throw fail(`the folder ${JSON.stringify(key)} has a value; move it to a key`);
    if (
      flags === undefined &&
      typeof value === "string" &&
      Buffer.from(value, "base64").toString("base64") !== value
    )
      throw fail('"key" must begin with a slash, unless "value" is the base64 of a Consul export');
    let path = "";
    for (const [at, name] of names.entries()) {
      path += `/${name}`;
      const isDirectory = isFolder || at < names.length - 1;
      if (this.#isDirectory.get(path) === !isDirectory)
        throw fail(`${JSON.stringify(path.slice(1))} is both a key and a folder; rename or remove the key`);
      this.#isDirectory.set(path, isDirectory);
    }
    const content = isFolder ? { dir: true } : { valueBase64: value ?? "" };
    return { ...others, ...((flags ?? 0) === 0 ? {} : { flags }), key: path, ...content };
  }
}
