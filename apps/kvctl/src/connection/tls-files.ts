// Reads and validates the CA, certificate and key files.

import type { TlsOptions } from "@kv/client";
import { messageOf } from "@kv/shared/error-message";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { GlobalOptions } from "../flags/global-flags.ts";
import { isRereadable, readUserFile } from "../io/text-file.ts";
import { secureContextOptions } from "./http-transport.ts";
import type { TlsFiles } from "./http-transport.ts";

/**
 * Returns the configured files, or null if there are none or they do not replace `previous`.
 *
 * @throws {KvctlError} if a file is invalid
 */
export function readTlsFiles(globals: GlobalOptions, previous?: TlsOptions): TlsFiles | null {
  const { certFile, keyFile, caFile } = globals;
  if ((certFile === null) !== (keyFile === null)) {
    const files = `key: ${keyFile ?? ""}, cert: ${certFile ?? ""}`;
    throw new KvctlError("E_FILE", `KeyFile and CertFile must both be present[${files}]`);
  }
  if (certFile === null && caFile === null) return null;
  const read = (name: keyof TlsOptions, path: string | null): TlsOptions["ca"] =>
    path === null || (previous !== undefined && !isRereadable(path)) ? previous?.[name] : readUserFile(path);
  const tls = { ca: read("ca", caFile), cert: read("cert", certFile), key: read("key", keyFile) };
  if (previous !== undefined && !isReplacement(tls, previous)) return null;
  try {
    process.getBuiltinModule("node:tls").createSecureContext(secureContextOptions(tls));
  } catch (cause) {
    const files = [caFile, certFile, keyFile].filter((file) => file !== null).join(", ");
    const help = Buffer.from(tls.key ?? "").includes("ENCRYPTED")
      ? ": the private key is encrypted; decrypt it with `openssl pkey -in OLD -out NEW`"
      : "";
    throw new KvctlError("E_FILE", `Error:  ${files}: ${messageOf(cause)}${help}`, { cause });
  }
  const reread = (): TlsFiles | null => {
    try {
      return readTlsFiles(globals, tls);
    } catch {
      return null; // the files are being replaced, so the next rejection reads them again
    }
  };
  return { ...tls, reread };
}

/** An empty file is still being written, although node:tls would accept it. */
function isReplacement(tls: TlsOptions, previous: TlsOptions): boolean {
  const names = ["ca", "cert", "key"] as const;
  return (
    names.every((name) => tls[name]?.length !== 0) &&
    names.some((name) => String(tls[name]) !== String(previous[name]))
  );
}
