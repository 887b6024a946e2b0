// Adds the system trust store to Node.js's bundled CAs. etcd uses the system store if no flag names a CA, and
// it may contain a company's own CA.

import { trustSystemCas } from "@kv/shared/system-ca";
import type { TlsFiles } from "../config/types.ts";
import { reasonOf } from "../log/format-error.ts";
import type { Logger } from "../log/logger.ts";
import { hasCaFile } from "./load.ts";

/** Calls {@link trustSystem} if the files for outbound connections lack a CA. `outbound` is null without TLS. */
export function maybeTrustSystem(outbound: TlsFiles | null, logger: Logger): void {
  if (outbound !== null && outbound.auto === undefined && !hasCaFile(outbound)) trustSystem(logger);
}

/** Makes the process trust the system CAs. This takes about 100 ms. */
export function trustSystem(logger: Logger): void {
  try {
    trustSystemCas();
  } catch (error) {
    logger.warn("cannot load the system trust store", { code: "system-ca-failed", reason: reasonOf(error) });
  }
}
