import { createServer as createHttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createServer, type EtcdServer } from "../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../../test/support/server.ts";

const [CLUSTER, ANOTHER] = ["5e9009d684e07c95", "5e9009d684e07c96"];

/** Starts a peer whose responses carry `clusterIds` in turn. The last one repeats. */
async function runningMember(clusterIds: string[]): Promise<AsyncDisposable & { readonly url: string }> {
  const server = createHttpServer((request, response) => {
    if (request.url?.startsWith("/raft") === true) return response.writeHead(404).end();
    const clusterId = clusterIds.length > 1 ? clusterIds.shift() : clusterIds[0];
    response.setHeader("X-Etcd-Cluster-ID", clusterId ?? "");
    const members = `[{"id":17,"peerURLs":["${url}"]},{"id":18,"peerURLs":["http://127.0.0.1:1"]}]`;
    return response.end(
      request.url === "/members" ? members : '{"etcdserver":"2.3.8","etcdcluster":"2.3.0"}',
    );
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    url,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

test("a member reconnects to its peers after a join that ended with an empty WAL", async () => {
  await using directory = await temporaryDirectory();
  const clusterIds = [CLUSTER];
  await using other = await runningMember(clusterIds);
  const config = memberConfig(directory.path, {
    initialClusterState: "existing",
    initialCluster: `main=http://127.0.0.1:1,b=${other.url}`,
  });
  const clock = new ManualClock();
  const lines: string[] = [];
  const start = (): Promise<EtcdServer> => createServer(config, { clock, logger: rememberingLogger(lines) });
  await (await start()).close();
  lines.length = 0;
  // The first response comes from a different cluster.
  clusterIds.unshift(ANOTHER);

  const server = await start();

  await advanceUntil({ clock, disk: new StoppableDisk() }, () => server.members().length > 0);
  expect(server.members().map(({ id }) => id)).toEqual(["11", "12"]);
  expect(lines).toContain("rafthttp: added peer");
  await server.close();
});
