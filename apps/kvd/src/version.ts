// kvd's own version. Clients see the version of the etcd release that kvd is compatible with.

import { readFileSync } from "node:fs";

/** Reads the version from package.json, which is one level above both src/ and dist/. */
export function ownVersion(): string {
  const manifest: unknown = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
  if (typeof manifest === "object" && manifest !== null && "version" in manifest)
    return String(manifest.version);
  throw new Error("package.json has no version");
}
