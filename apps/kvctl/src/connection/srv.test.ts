import { expect, test } from "vitest";
import { srvEndpoints } from "./srv.ts";
import type { ResolveSrv } from "./srv.ts";

test("turns SRV records into endpoints, https first", async () => {
  const records: Record<string, { name: string; port: number }[]> = {
    "_etcd-client-ssl._tcp.example.test": [{ name: "s1.example.test", port: 2379 }],
    "_etcd-client._tcp.example.test": [{ name: "p1.example.test.", port: 4001 }],
  };
  const resolve: ResolveSrv = (name) =>
    Promise.resolve((records[name] ?? []).map((r) => ({ ...r, priority: 0, weight: 0 })));

  expect(await srvEndpoints("example.test", resolve)).toEqual([
    "https://s1.example.test:2379",
    "http://p1.example.test:4001",
  ]);
});

const resolvePlainOnly: ResolveSrv = async (name) => {
  if (name.includes("-ssl")) throw new Error("querySrv ENOTFOUND");
  return [{ name: "p1", port: 1, priority: 0, weight: 0 }];
};

test("with TLS settings, never returns an http endpoint", async () => {
  await expect(srvEndpoints("example.test", resolvePlainOnly, true)).rejects.toMatchObject({
    code: "E_AWAY",
  });
});

const resolveNothing: ResolveSrv = (name) => Promise.reject(new Error(`querySrv ENOTFOUND ${name}`));

test("fails without a fallback if both lookups fail", async () => {
  await expect(srvEndpoints("gone.test", resolveNothing)).rejects.toMatchObject({
    code: "E_AWAY",
    exitCode: 1,
    message:
      "Error:  SRV discovery failed for gone.test: Error: querySrv ENOTFOUND _etcd-client-ssl._tcp.gone.test; " +
      "Error: querySrv ENOTFOUND _etcd-client._tcp.gone.test",
  });
});

test("ignores a single failed lookup", async () => {
  expect(await srvEndpoints("example.test", resolvePlainOnly)).toEqual(["http://p1:1"]);
});

const resolveTwo: ResolveSrv = (name) =>
  Promise.resolve(
    name.includes("-ssl")
      ? [{ name: ".", port: 0, priority: 0, weight: 0 }]
      : [
          { name: "second.test", port: 1, priority: 20, weight: 0 },
          { name: "first.test", port: 1, priority: 10, weight: 0 },
        ],
  );

test('sorts by priority and skips the target "."', async () => {
  expect(await srvEndpoints("example.test", resolveTwo)).toEqual([
    "http://first.test:1",
    "http://second.test:1",
  ]);
});

const resolveRoot: ResolveSrv = () => Promise.resolve([{ name: "", port: 0, priority: 0, weight: 0 }]);

test("fails if the domain offers neither service", async () => {
  await expect(srvEndpoints("example.test", resolveRoot)).rejects.toMatchObject({ code: "E_AWAY" });
});

const resolveUnreadable: ResolveSrv = (name) => Promise.reject(new Error(`querySrv EBADRESP ${name}`));

test("adds a hint if Node.js cannot parse the DNS response", async () => {
  await expect(srvEndpoints("example.test", resolveUnreadable)).rejects.toThrow("names; use --endpoints");
});
