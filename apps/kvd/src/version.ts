// kvd's own version. Clients see the version of the etcd release that kvd is compatible with.

import { readFileSync } from "node:fs";

/** `+COMMIT`, or "" if the commit is unknown. The bundler defines it. */
declare const BUILD_METADATA: string | undefined;

/** Returns the version from package.json, which is one level above both src/ and dist/, and the commit. */
export function ownVersion(): string {
  const manifest: unknown = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
  if (typeof manifest === "object" && manifest !== null && "version" in manifest)
    return String(manifest.version) + (typeof BUILD_METADATA === "string" ? BUILD_METADATA : "");
  throw new Error("package.json has no version");
}
