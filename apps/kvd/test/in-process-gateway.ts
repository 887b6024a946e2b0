// Runs a gateway inside the test process, which starts quickly and allows a skewed clock.

import { Gateway } from "@kv/gateway";
import { clientHandler, kvEngine, systemClock } from "@kv/server";
import { recordingLogger } from "./support/recording-logger.ts";
import { nextHost } from "../../../testing/harness/addresses.ts";

/** Options for `startInProcessGateway`. */
export interface InProcessGatewayOptions {
  readonly prefix?: string;
  /** How far the gateway's clock is ahead of the system clock. Defaults to 0. */
  readonly aheadSeconds?: number;
}

/** Starts a gateway and resolves when it serves. */
export async function startInProcessGateway(
  endpoints: readonly string[],
  { prefix = "", aheadSeconds = 0 }: InProcessGatewayOptions = {},
): Promise<{ readonly baseUrl: string; readonly gateway: Gateway; readonly stop: () => Promise<void> }> {
  const logger = recordingLogger([]);
  const now = (): bigint => systemClock.unixNanos() + BigInt(aheadSeconds) * 1_000_000_000n;
  const name = `inside${aheadSeconds}`;
  const options = { endpoints, prefix, tls: () => null, user: null, name, clientUrls: [], now, logger };
  const gateway = new Gateway(options);
  await gateway.started;
  const handler = clientHandler(gateway, { now, logger });
  const listener = await kvEngine(handler, { host: nextHost(), port: 0, tls: null, logger });
  const stop = async (): Promise<void> => {
    await listener.close();
    await gateway.close();
  };
  return { baseUrl: listener.url, gateway, stop };
}
