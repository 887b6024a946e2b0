// Tests that a gateway removes the keys that expired while it was down before it serves them.

import { expect, onTestFinished, test } from "vitest";
import { startEtcd } from "../../../../testing/harness/gateway.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { startInProcessGateway } from "../in-process-gateway.ts";

test.skipIf(!isInstalled("etcd", ["--version"]))(
  "a restarted gateway does not serve an expired directory",
  async () => {
    const [etcd] = await startEtcd();
    onTestFinished(() => etcd![Symbol.asyncDispose]());
    const first = await startInProcessGateway([etcd!.clientUrl]);
    expect((await fetch(`${first.baseUrl}/v2/keys/a?dir=true&ttl=1`, { method: "PUT" })).status).toBe(201);
    await first.stop();

    // etcd rounds a lease's remaining time down, so only the gateway's clock has to advance.
    const second = await startInProcessGateway([etcd!.clientUrl], { aheadSeconds: 1 });
    onTestFinished(second.stop);

    expect((await fetch(`${second.baseUrl}/v2/keys/a`)).status).toBe(404);
  },
);
