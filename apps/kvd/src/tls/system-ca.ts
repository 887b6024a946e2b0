// Whom to trust where no flag names an authority. Node.js knows those that came with it; etcd asks the machine, which may
// have one of the company's own.

import process from "node:process";
import tls from "node:tls"; // as a whole: an older Node.js has not all of its functions
import type { Logger } from "./logger.ts";

let isDone = false;

/**
 * From here on this process trusts the machine's authorities as well. Reading them takes a tenth of a second: only for who
 * needs them. Node.js before 22.19 cannot do that while it runs.
 */
export function trustSystem(logger: Logger): void {
  if (isDone) return;
  isDone = true;
  if (typeof tls.setDefaultCACertificates !== "function") {
    logger.info(
      `Node.js ${process.version} may not know the authorities that this machine trusts: if certificates are refused, name theirs with a flag, or set NODE_OPTIONS=--use-openssl-ca`,
    );
    return;
  }
  try {
    const all = new Set([...tls.getCACertificates("default"), ...tls.getCACertificates("system")]);
    tls.setDefaultCACertificates([...all]);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    logger.warn(`the authorities that this machine trusts cannot be used: ${reason}`);
  }
}
