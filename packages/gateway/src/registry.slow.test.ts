import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { Registry, type RegistryDeps } from "./registry.ts";

const HERE = "http://127.0.0.1:2379";
const THERE = "http://127.0.0.2:2379";

const gateways = new Map<string, string>();
let registry: Registry;

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  gateways.clear();
  gateways.set("1", JSON.stringify({ name: "there", clientUrls: [THERE] }));
  const client = {
    grantLease: async () => {},
    txn: async () => ({ header: { revision: 2 } }),
    revokeLease: async () => {},
  };
  const deps = {
    client,
    layout: { gateway: () => "key" },
    controlKeys: () => ({ gateways }),
  } as unknown as RegistryDeps;
  registry = new Registry(deps, { name: "here", clientUrls: [HERE] });
  await registry.register();
});

afterEach(async () => {
  await registry.close();
  vi.useRealTimers();
});

function urls(): string[] {
  return registry.members.flatMap((member) => member.clientUrls).toSorted();
}

test("keeps listing a gateway while it restarts", async () => {
  await vi.advanceTimersByTimeAsync(60_000);
  gateways.clear();
  await vi.advanceTimersByTimeAsync(200_000);

  expect(urls()).toStrictEqual([HERE, THERE]);
});

test("forgets a gateway that does not return", async () => {
  await vi.advanceTimersByTimeAsync(60_000);
  gateways.clear();
  await vi.advanceTimersByTimeAsync(360_000);

  expect(urls()).toStrictEqual([HERE]);
});

test("lists an entry restored from another cluster's snapshot only until its lease expires", async () => {
  await vi.advanceTimersByTimeAsync(12_000);
  gateways.clear();
  await vi.advanceTimersByTimeAsync(1);

  expect(urls()).toStrictEqual([HERE]);
});
