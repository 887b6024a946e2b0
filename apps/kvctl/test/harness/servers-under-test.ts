// Finds the servers to test against: the built kvd and the etcd on PATH. KV_CTL_SERVER, a space-separated
// command line, replaces both.

import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { isInstalled } from "../../../../testing/support/prerequisites.mjs";

/** The command that starts a member, without the member's flags. */
export interface ServerUnderTest {
  /** `etcd` is 3.x with the v2 API enabled. It words some responses differently; see replay.test.ts. */
  readonly kind: "kvd" | "etcd" | "other";
  readonly program: string;
  readonly args: readonly string[];
}

export const KVD: string = fileURLToPath(new URL("../../../kvd/dist/main.js", import.meta.url));
// The recorded cases expect 2.3.8's default, with the check disabled.
const ETCD_ARGS = ["--enable-v2=true", "--strict-reconfig-check=false"];

/** Returns the available servers, preferred first. */
export function findServers(): readonly ServerUnderTest[] {
  const [program, ...args] = process.env["KV_CTL_SERVER"]?.split(" ") ?? [];
  if (program !== undefined) return [{ kind: "other", program, args }];

  if (!existsSync(KVD)) throw new Error("kvd is not built; run pnpm build");
  const found: ServerUnderTest[] = [{ kind: "kvd", program: process.execPath, args: [KVD] }];
  if (isInstalled("etcd")) found.push({ kind: "etcd", program: "etcd", args: ETCD_ARGS });
  return found;
}
