// A gateway in the process of the test: started in no time, and with any clock.

import { Gateway } from "@kv/gateway";
import { clientHandler, kvEngine, systemClock } from "@kv/server";
import { recordingLogger } from "../../src/recording-logger.test.support.ts";
import { nextHost } from "./addresses.ts";

/** What may differ from a gateway that knows nothing. */
export interface GatewayInsideOptions {
  readonly prefix?: string;
  /** How far its clock is ahead; default: not at all. */
  readonly aheadSeconds?: number;
}

/** Resolves when it serves. */
export async function gatewayInside(
  endpoints: readonly string[],
  { prefix = "", aheadSeconds = 0 }: GatewayInsideOptions = {},
): Promise<{ readonly baseUrl: string; readonly stop: () => Promise<void> }> {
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
  return { baseUrl: listener.url, stop };
}
