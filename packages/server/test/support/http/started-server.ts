// A real in-memory member for HTTP tests.

import { createMemoryServer, type EtcdServer } from "../../../src/server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

/**
 * Starts a single-member cluster and waits until it has published its attributes, so that only the test
 * changes its state.
 */
export async function startedServer(featureLevel: 0 | 1 | 2 | 3 | 4 = 0): Promise<EtcdServer> {
  const advertiseClientUrls = ["http://127.0.0.1:2379"];
  const server = createMemoryServer(
    { name: "memory", advertiseClientUrls, featureLevel },
    { logger: silentLogger },
  );
  const isPublished = (): boolean => server.members().every(({ clientUrls }) => clientUrls.length > 0);
  while (!isPublished() || server.clusterVersion === null) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  return server;
}
