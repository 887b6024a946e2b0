// Fails the waiting calls of a member that is stopping or has no leader, so that their clients fail over.

import { etcdV3Error } from "../../errors/v3-error.ts";
import type { V3Call } from "./call.ts";
import type { V3Deps } from "./method.ts";

const OUTAGE_CHECK_MS = 500;

/** Periodically calls `fail` if the client should fail over, and `onHealthy` if not. Returns a function that stops it. */
export function checkOutages(
  call: V3Call,
  { local, shutdown }: V3Deps,
  fail: (error: Error) => void,
  onHealthy?: () => void,
): () => void {
  const check = (): void => {
    const outage = shutdown?.aborted === true ? "stopping" : local.outage();
    cancelTimer = local.clock.after(OUTAGE_CHECK_MS, check);
    if (outage === "stopping") fail(etcdV3Error("stopped"));
    else if (outage !== null && call.requiresLeader) fail(etcdV3Error("no-leader"));
    else onHealthy?.();
  };
  let cancelTimer = local.clock.after(OUTAGE_CHECK_MS, check);
  return () => cancelTimer();
}

/** Returns the result of a stream's step, unless an outage comes first. A step may wait for the client or for a quorum. */
export function unlessOutage<T>(step: Promise<T>, call: V3Call, deps: V3Deps): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  step.then(resolve, reject);
  return promise.finally(checkOutages(call, deps, reject));
}
