import { readFileSync } from "node:fs";
import { KvctlError } from "./errors.ts";

/** Returns kvctl's version from the package.json next to dist/. */
export function ownVersion(): string {
  const manifest: unknown = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
  if (typeof manifest === "object" && manifest !== null && "version" in manifest)
    return String(manifest.version);
  throw new KvctlError("E_FILE", "package.json has no version");
}
