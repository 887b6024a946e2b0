import { expect, onTestFinished, test, vi } from "vitest";
import { campaign, Client, ClientError, leader, leaders, lock, tryLock } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const TTL = { ttl: 60 };

async function start(name = "/e", directory = name) {
  const server = await startTestServer({ featureLevel: 3 });
  onTestFinished(() => server.close());
  const { client, url } = server;
  const v3 = async (path: string, body: object) =>
    JSON.parse(
      await (await fetch(`${url}/v3/${path}`, { method: "POST", body: JSON.stringify(body) })).text(),
    );
  const elect = async (lease: string) => {
    await v3("lease/grant", { ID: lease, TTL: 600 });
    const won = await v3("election/campaign", { name: btoa(name), lease, value: btoa("http://a") });
    return {
      revision: Number(won.leader.rev),
      proclaim: () => v3("election/proclaim", { leader: won.leader, value: btoa("http://b") }),
      resign: () => v3("election/resign", { leader: won.leader }),
    };
  };
  const untilKeys = (count: number) =>
    until(async () => expect((await client.keys.get(directory)).node.nodes).toHaveLength(count));
  return { client, url, v3, elect, untilKeys };
}

const until = (check: () => unknown) => vi.waitFor(check, { interval: 2, timeout: 4_000 });

test.each([
  ["/e", "/e"],
  ["e", "/~relative/e"],
  ["~/_e", "/~relative/~/~_e"],
  ["/~relative/../~e/", "/~~relative/~../~e/~"],
])("the v3 leader of %s stays first after a Proclaim", async (name, directory) => {
  const { client, elect, untilKeys } = await start(name, directory);
  const first = await elect("7587861231285872577");
  const watch = vi.spyOn(client, "watch");
  const second = campaign(client, directory, "second", TTL);
  await untilKeys(2);
  await until(() => expect(watch).toHaveBeenCalledTimes(1));
  const feed = leaders(client, directory);
  expect((await feed.next()).value).toMatchObject({ value: "http://a" });

  await first.proclaim();

  await until(() => expect(watch).toHaveBeenCalledTimes(2));
  expect((await feed.next()).value).toMatchObject({ value: "http://b", fencingIndex: first.revision });
  await first.resign();
  await using held = await second;
  expect((await feed.next()).value).toMatchObject({ value: "second", key: held.key });
  await feed.return();
});

test.each(["1", "-31", String(0x9999)])("a v3 waiter with the lease %s keeps its position", async (lease) => {
  const { client, elect, untilKeys } = await start();
  await client.keys.set("/other", "");
  const first = await campaign(client, "/e", "first", TTL);
  const second = lock(client, "/e", TTL);
  await untilKeys(2);
  const third = elect(lease);
  await untilKeys(3);

  expect(await leader(client, "/e")).toMatchObject({ value: "first" });
  await first.release();
  await (await second).release();
  expect((await third).revision).toBeGreaterThan((await second).fencingIndex);
  expect(await tryLock(client, "/e", TTL)).toBeNull();
});

test("a waiter without access to the v3 API does not overtake a leader that proclaims", async () => {
  const { client, elect } = await start();
  const first = await elect("31");
  vi.spyOn(client, "request").mockRejectedValue(new ClientError("E_BAD_RESPONSE", "forbidden"));
  const watch = vi.spyOn(client, "watch");
  const second = lock(client, "/e", TTL);
  await until(() => expect(watch).toHaveBeenCalledTimes(1));

  await first.proclaim();

  await until(() => expect(watch).toHaveBeenCalledTimes(2));
  await first.resign();
  await (await second).release();
});

test("a client with a prefix reads the v3 leader, and ignores the value of the election's own key", async () => {
  const { url, v3, elect } = await start("/p/e");
  await using client = new Client({ endpoints: [url], prefix: "/p" });
  await v3("kv/put", { key: btoa("/p/e"), value: btoa("setting") });
  const first = await elect("31");
  await first.proclaim();

  expect(await leader(client, "/e")).toEqual({
    key: "/e/1f",
    value: "http://b",
    fencingIndex: first.revision,
  });
  await first.resign();
  await using held = await tryLock(client, "/e", TTL);
  expect(held).not.toBeNull();
});

test("the leader is that of one revision, even if it resigns between the two reads", async () => {
  const { client, elect } = await start();
  const first = await elect("31");
  await first.proclaim();
  vi.spyOn(client, "request").mockImplementationOnce(async (...args) => {
    await first.resign();
    return client.request(...args);
  });

  expect(await leader(client, "/e")).toMatchObject({ fencingIndex: first.revision });
});
