// Tests 10,000 concurrent watchers on one key.

import { expect, test } from "vitest";
import { getJson, keys, put } from "../../../../testing/harness/keys.ts";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { until } from "../../../../testing/harness/until.ts";
import { openWatchers } from "../../../../testing/harness/watchers.ts";

const WATCHERS = 10_000;
const LEAVING = 500;

async function waiting(baseUrl: string): Promise<number> {
  return (await getJson<{ watchers: number }>(`${baseUrl}/v2/stats/store`)).watchers;
}

test("delivers an event to 10,000 watchers, and releases disconnected and completed ones", async () => {
  await using cluster = await startCluster(1);
  const { clientUrl } = await cluster.leader();
  using watchers = await openWatchers(clientUrl, "/watched", WATCHERS, { needed: WATCHERS - LEAVING });
  expect(await waiting(clientUrl)).toBe(WATCHERS);

  watchers.hangUp(LEAVING);
  await until("the watchers that left are gone", async () =>
    (await waiting(clientUrl)) === WATCHERS - LEAVING ? true : null,
  );
  const written = await put(clientUrl, "/watched", "here");

  await watchers.delivered;
  expect(await waiting(clientUrl)).toBe(0);
  expect((await keys("GET", clientUrl, "/watched")).body.node).toMatchObject({ value: "here", ...written });
});
