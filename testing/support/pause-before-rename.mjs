// Interrupts a real kvd at a chosen step of a takeover or a conversion.

/** Returns the flag with which Node.js prints "paused", and never renames a file to a name that matches. */
export function pauseBeforeRename(pattern) {
  const hook = `import fs from "node:fs/promises"; import { syncBuiltinESMExports } from "node:module";
    const { rename } = fs;
    fs.rename = (from, to) => ${pattern}.test(to) ? new Promise(() => console.error("paused")) : rename(from, to);
    syncBuiltinESMExports();`;
  return `--import=data:text/javascript,${encodeURIComponent(hook)}`;
}
