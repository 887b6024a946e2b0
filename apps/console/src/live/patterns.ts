// Maps read permissions to the directories to watch and display.

/** The server's limit for one stream. */
const STREAM_LIMIT = 64;

/**
 * Returns the outermost fully readable directories, which may not exist. The root is "". Both `/a/*` and
 * `/a*` give `/a`: clients that read the directory itself need the second form.
 */
export function readableDirectories(patterns: readonly string[]): readonly string[] {
  if (patterns.some((pattern) => pattern === "*" || pattern === "/*")) return [""];
  const directories = patterns
    .filter((pattern) => pattern.endsWith("*"))
    .map((pattern) => pattern.replace(/\/?\*$/, ""));
  return [...new Set(directories)].filter(
    (one, _index, all) => !all.some((other) => one !== other && one.startsWith(`${other}/`)),
  );
}

/** Returns the readable directories that the stream covers. The rest are polled. */
export function watchedDirectories(patterns: readonly string[]): readonly string[] {
  return readableDirectories(patterns).slice(0, STREAM_LIMIT);
}
