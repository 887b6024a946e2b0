// `cluster upgrade` raises the feature level. The step is permanent, so it needs confirmation.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { ADVISED_LEVEL, UPGRADE_COMMAND } from "@kv/server/internal";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";

const CONSEQUENCE =
  "This cannot be undone: etcd and older versions of kvd can no longer join or open the data.";

/** Runs `kvctl cluster upgrade`. */
export async function upgradeCluster(call: Call): Promise<void> {
  const wanted = call.flags.integer("level") ?? 1;
  if (wanted < 1 || wanted > 3) throw argumentError("--level must be 1, 2 or 3");
  const { level, endpoint } = await currentLevel(call);
  if (level >= wanted) return report(call, "The cluster is already at feature level", level);
  if (!call.flags.has("yes")) await confirmUpgrade(call, endpoint, wanted);
  // A new session, because the prompt may have outlasted --total-timeout.
  await using session = await call.connect({ writes: true });
  const { client, signal } = session;
  try {
    await client.request("PUT", "/kv/level", { json: { level: wanted }, idempotent: true, signal });
  } catch (cause) {
    if (!isCode(cause, EtcdErrorCode.FeatureLevelTooLow)) throw cause;
    throw new KvctlError("E_ARGUMENT", `The feature level was not raised: ${cause.etcdCause}`, { cause });
  }
  report(call, "Raised the feature level to", wanted);
}

/** Prints the outcome. A user who has relied on the default level learns that it leaves features off. */
function report({ printer, flags }: Call, outcome: string, level: number): void {
  printer.line(`${outcome} ${level}`);
  if (level < ADVISED_LEVEL && !flags.has("level"))
    printer.hint(`To enable all features, run: ${UPGRADE_COMMAND}`);
}

async function currentLevel(call: Call): Promise<{ level: number; endpoint: string }> {
  await using session = await call.connect();
  const { level, features } = await session.client.features({ signal: session.signal });
  if (features.includes("txn-write"))
    throw new KvctlError(
      "E_ARGUMENT",
      "This is a gateway, which has no feature level and already serves transactions",
    );
  return { level, endpoint: session.client.endpoints[0] ?? "" };
}

/** Shows the endpoint, because a stale environment variable may point to another cluster. */
async function confirmUpgrade({ confirm }: Call, endpoint: string, level: number): Promise<void> {
  const prompt = confirm();
  if (prompt === null) throw new KvctlError("E_ARGUMENT", `${CONSEQUENCE} Confirm with --yes.`);
  if (!(await prompt(`${CONSEQUENCE}\nRaise the cluster at ${endpoint} to feature level ${level}? [y/N] `)))
    throw new KvctlError("E_ARGUMENT", "The feature level was not raised");
}
