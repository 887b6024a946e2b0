// Starts a gateway: checks etcd's contents, loads the mirror, registers the gateway and removes expired keys.

import { setTimeout as delay } from "node:timers/promises";
import { EtcdError } from "@kv/store";
import type { RevisionWaiter } from "./cache/revision-waiter.ts";
import type { MirrorWatcher } from "./cache/watcher.ts";
import { assertNoKubernetes } from "./checks/kubernetes.ts";
import { assertNoPrefixedGateways } from "./checks/prefix-overlap.ts";
import type { EtcdErrorLog } from "./checks/write-errors.ts";
import { GatewayError, hintFor } from "./errors.ts";
import type { EtcdClient } from "./etcd/client.ts";
import { RpcError } from "./etcd/errors.ts";
import type { GatewayOptions } from "./options.ts";
import type { Registry } from "./registry.ts";
import type { Expiry } from "./write/expiry.ts";

const START_RETRY_MS = 500;

interface StartupDeps {
  readonly options: GatewayOptions;
  readonly client: EtcdClient;
  readonly registry: Registry;
  readonly mirrorWatcher: MirrorWatcher;
  readonly revisions: RevisionWaiter;
  readonly expiry: Expiry;
  readonly errorLog: EtcdErrorLog;
  readonly isClosed: () => boolean;
  readonly onReady: () => void;
}

/**
 * Resolves when the gateway is ready or closed, and retries transient errors until then.
 *
 * @throws {GatewayError}
 */
export async function start(deps: StartupDeps): Promise<void> {
  while (!deps.isClosed()) {
    try {
      return await initialSync(deps);
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      const message = `etcd rejected the gateway: ${error.message}${hintFor(error)}`;
      if (!error.isTransient) throw new GatewayError("E_REFUSED", message, { cause: error });
      await delay(START_RETRY_MS);
    }
  }
}

/**
 * Loads a recent revision, registers the gateway, and becomes ready once the watch delivers the
 * registration. If etcd is out of space, loads the current revision and registers later.
 */
async function initialSync(deps: StartupDeps): Promise<void> {
  await assertNoForeignKeys(deps);
  const hasQuota = await deps.registry.hasQuota();
  await deps.mirrorWatcher.load({ hasHistory: hasQuota });
  // Register before the watch starts. A failed startup is retried, and two watches would apply each change
  // twice. On a slow link, the response would also queue after the watch's backlog.
  const registeredAt = hasQuota ? await deps.registry.register() : 0;
  void deps.mirrorWatcher.run();
  if (hasQuota) await waitForRevision(deps, registeredAt);
  else {
    deps.errorLog.reportNoSpace();
    deps.registry.registerLater();
  }
  await deps.expiry.catchUp();
  deps.onReady();
}

/** Waits for the mirror to reach `revision`, which can take a long time on a slow link. */
async function waitForRevision(deps: StartupDeps, revision: number): Promise<void> {
  while (deps.revisions.revision < revision && !deps.isClosed()) {
    try {
      await deps.revisions.after(deps.revisions.revision);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (!deps.isClosed())
        deps.options.logger.warn("waiting for the etcd watch to catch up", {
          code: "etcd-watch-slow",
          revision: deps.revisions.revision,
          targetRevision: revision,
        });
    }
  }
}

/**
 * Guards against exposing other applications' keys. By default v2 clients need no password and could read
 * every secret.
 */
async function assertNoForeignKeys(deps: StartupDeps): Promise<void> {
  if (deps.options.prefix !== "") return;
  const hint = "which the gateway would expose: set --gateway-prefix";
  await assertNoKubernetes(deps.client, hint);
  if (deps.options.isPrefixUnnamed === true) await assertNoPrefixedGateways(deps.client);
}
