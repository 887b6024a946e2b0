// Finds the servers to test against: the built kvd and the etcd on PATH. KV_CTL_SERVER, a space-separated
// command line, replaces both.

import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";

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

/**
 * Returns the available servers, preferred first. A missing etcd prints a notice, or throws with
 * KV_REQUIRE_PEERS=1.
 */
export function findServers(): readonly ServerUnderTest[] {
  const [program, ...args] = process.env["KV_CTL_SERVER"]?.split(" ") ?? [];
  if (program !== undefined) return [{ kind: "other", program, args }];

  const found: ServerUnderTest[] = [];
  if (existsSync(KVD) && printsVersion(process.execPath, [KVD])) {
    found.push({ kind: "kvd", program: process.execPath, args: [KVD] });
  }
  if (printsVersion("etcd", [])) found.push({ kind: "etcd", program: "etcd", args: ETCD_ARGS });
  else if (process.env["KV_REQUIRE_PEERS"] === "1")
    throw new Error("KV_REQUIRE_PEERS=1, and there is no etcd on PATH");
  else
    process.stderr.write(
      "\n*** NOT TESTED: command lines that need a real etcd, because there is none on PATH ***\n\n",
    );
  return found;
}

function printsVersion(program: string, args: readonly string[]): boolean {
  const { status, stdout } = spawnSync(program, [...args, "--version"], { encoding: "utf8" });
  return status === 0 && stdout.trim() !== "";
}
