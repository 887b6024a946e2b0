import { expect, test } from "vitest";
import { SimulatedTime } from "../../test/support/simulation.ts";
import { ClusterConnection } from "../cluster-connection.ts";
import { pause } from "../runtime/clock.ts";
import type { Transport } from "../transport/transport.ts";

const FEATURES = new TextEncoder().encode(JSON.stringify({ level: 4, features: ["watch"] }));
const header = (name: string): string | null => (name === "x-etcd-cluster-id" ? "1" : null);

test.each([
  ["waits for a member that responds to other requests", true, true],
  ["times out on a silent member", false, null],
])("a slow probe %s", async (_, isBusy, result) => {
  const time = new SimulatedTime();
  const transport: Transport = {
    send: async ({ path, signal }) => {
      await pause(time, path === "/kv/features" ? 3_000 : 1, signal);
      return { status: 200, header, body: ReadableStream.from([FEATURES]) };
    },
    close: () => Promise.resolve(),
  };
  const { requester, streamSupport } = new ClusterConnection({ transport, clock: time });
  const request = { method: "GET", path: "/v2/keys/", isIdempotent: true, options: {} } as const;
  await time.run(requester.send(request));

  const probe = streamSupport.probe();
  if (isBusy) await time.run(requester.send(request));

  expect(await time.run(probe)).toBe(result);
});
