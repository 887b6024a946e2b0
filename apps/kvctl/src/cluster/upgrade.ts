// `cluster upgrade` raises the feature level. The step is permanent, so it needs confirmation.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { MAX_FEATURE_LEVEL, selectedLevel } from "@kv/server/internal";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";

/** Error 209, with which a member rejects a level that it does not support. */
const UNKNOWN_LEVEL = 209;

/** Runs `kvctl cluster upgrade`. */
export async function upgradeCluster(call: Call): Promise<void> {
  const setting = call.flags.integer("level") ?? MAX_FEATURE_LEVEL;
  if (setting < 1 || setting > MAX_FEATURE_LEVEL) throw argumentError("--level must be 1, 2, 3 or 4");
  const wanted = selectedLevel(setting);
  const { level, endpoint } = await currentLevel(call);
  if (level >= wanted) return call.printer.line(`The cluster is already at feature level ${level}`);
  if (!call.flags.has("yes")) await confirmUpgrade(call, endpoint, wanted);
  // A new session, because the prompt may have outlasted --total-timeout.
  await using session = await call.connect({ writes: true });
  const { client, signal } = session;
  try {
    await client.request("PUT", "/kv/level", { json: { level: wanted }, idempotent: true, signal });
  } catch (cause) {
    if (!isCode(cause, EtcdErrorCode.FeatureLevelTooLow, UNKNOWN_LEVEL)) throw cause;
    const obstacle =
      cause.errorCode === UNKNOWN_LEVEL
        ? `the member at ${cause.endpoint} runs an older kvd: upgrade it first`
        : cause.etcdCause;
    throw new KvctlError("E_ARGUMENT", `The feature level was not raised: ${obstacle}`, { cause });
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
  const lockedOut = level === MAX_FEATURE_LEVEL ? "etcd and kvd 1.5" : "etcd";
  const consequence = `This cannot be undone: ${lockedOut} can no longer join or open the data.`;
  const prompt = confirm();
  if (prompt === null) throw new KvctlError("E_ARGUMENT", `${consequence} Confirm with --yes.`);
  if (!(await prompt(`${consequence}\nRaise the cluster at ${endpoint} to feature level ${level}? [y/N] `)))
    throw new KvctlError("E_ARGUMENT", "The feature level was not raised");
}
