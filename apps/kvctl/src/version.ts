import { readFileSync } from "node:fs";
import { KvctlError } from "./errors/kvctl-error.ts";

/** `+COMMIT`, or "" if the commit is unknown. The bundler defines it. */
declare const BUILD_METADATA: string | undefined;

/** Returns kvctl's version from the package.json next to dist/, and the commit. */
export function ownVersion(): string {
  const manifest: unknown = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
  if (typeof manifest === "object" && manifest !== null && "version" in manifest)
    return String(manifest.version) + (typeof BUILD_METADATA === "string" ? BUILD_METADATA : "");
  throw new KvctlError("E_FILE", "package.json has no version");
}
