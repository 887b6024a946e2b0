// Tests several gateways on one cluster: write visibility, lost updates, and key expiry under clock skew.

import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EventStream } from "../../../../testing/harness/event-stream.ts";
import { startEtcd } from "../../../../testing/harness/gateway.ts";
import { startInProcessGateway } from "../in-process-gateway.ts";
import { get, keys, put } from "../../../../testing/harness/keys.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const hasEtcd = isInstalled("etcd", ["--version"]);

const HOUR_SECONDS = 3_600;

let stack: AsyncDisposableStack;
beforeEach(() => {
  stack = new AsyncDisposableStack();
});
afterEach(() => stack.disposeAsync());

/** Starts one gateway per clock offset, each preferring a different etcd member, and returns their URLs. */
async function gatewaysOn(etcdSize: number, aheadSeconds: readonly number[]): Promise<readonly string[]> {
  const etcd = await startEtcd(etcdSize);
  for (const member of etcd) stack.use(member);
  const endpoints = etcd.map(({ clientUrl }) => clientUrl);
  const gateways = await Promise.all(
    aheadSeconds.map((ahead, i) =>
      startInProcessGateway([...endpoints.slice(i), ...endpoints.slice(0, i)], { aheadSeconds: ahead }),
    ),
  );
  for (const { stop } of gateways) stack.defer(stop);
  return gateways.map(({ baseUrl }) => baseUrl);
}

describe.runIf(hasEtcd)("three gateways", () => {
  test("see each other's writes and lose no compare-and-swap or POST", async () => {
    const urls = await gatewaysOn(3, [0, 0, 0]);
    const [first = ""] = urls;
    const written = await put(first, "/counter", "0");
    for (const url of urls) expect(await until("the key", () => get(url, "/counter"))).toStrictEqual(written);

    const perClient = 15;
    await Promise.all(
      [...urls, ...urls].map(async (url, client) => {
        for (let done = 0; done < perClient; done++) {
          await keys("POST", url, "/queue", { form: { value: `${client}.${done}` } });
          await until("an increment", async () => {
            const { value, modifiedIndex } = await get(url, "/counter");
            const form = { value: String(Number(value) + 1) };
            const { status } = await keys("PUT", url, `/counter?prevIndex=${modifiedIndex}`, { form });
            return status === 200 ? true : null;
          });
        }
      }),
    );

    const total = 2 * urls.length * perClient;
    const responses = await Promise.all(
      urls.map((url) => keys("GET", url, "/queue?quorum=true&sorted=true")),
    );
    const queues = responses.map(({ body }) => body.node?.nodes ?? []);
    expect(queues[1]).toStrictEqual(queues[0]);
    expect(queues[2]).toStrictEqual(queues[0]);
    expect(queues[0]).toHaveLength(total);
    const created = (queues[0] ?? []).map(({ createdIndex }) => createdIndex);
    expect(created).toStrictEqual(created.toSorted((a, b) => a - b));
    for (const url of urls)
      expect((await keys("GET", url, "/counter?quorum=true")).body.node?.value).toBe(String(total));
  });

  test("expire keys and directories on time despite hours of clock skew", async () => {
    const urls = await gatewaysOn(1, [0, HOUR_SECONDS, -HOUR_SECONDS]);
    const [first = ""] = urls;
    const stream = stack.use(await EventStream.open(first, "/"));
    for (const [i, url] of urls.entries()) {
      await keys("PUT", url, `/long/${i}`, { form: { value: "", ttl: "60" } });
      await keys("PUT", url, `/long-directory/${i}`, { form: { dir: "true", ttl: "60" } });
      await keys("PUT", url, `/short/${i}`, { form: { value: "", ttl: "1" } });
      await keys("PUT", url, `/short-directory/${i}`, { form: { dir: "true", ttl: "1" } });
    }

    const expired = (): readonly string[] =>
      stream.events.filter(({ action }) => action === "expire").map(({ node }) => node.key);
    await until("the short ones", () => (expired().length >= 2 * urls.length ? true : null));

    const short = urls.flatMap((_, i) => [`/short/${i}`, `/short-directory/${i}`]);
    expect(expired().toSorted()).toStrictEqual(short.toSorted());
  });
});
