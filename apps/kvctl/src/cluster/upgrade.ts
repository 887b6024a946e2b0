// `cluster upgrade` raises the feature level. The step is permanent, so it needs confirmation.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { MAX_FEATURE_LEVEL } from "@kv/server/internal";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";

const CONSEQUENCE = "This cannot be undone: etcd can no longer join or open the data.";

/** Runs `kvctl cluster upgrade`. */
export async function upgradeCluster(call: Call): Promise<void> {
  const wanted = MAX_FEATURE_LEVEL;
  const setting = call.flags.integer("level") ?? wanted;
  if (setting < 1 || setting > wanted) throw argumentError("--level must be 1, 2 or 3");
  const { level, endpoint } = await currentLevel(call);
  if (level >= wanted) return call.printer.line(`The cluster is already at feature level ${level}`);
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
  call.printer.line(`Raised the feature level to ${wanted}`);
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
