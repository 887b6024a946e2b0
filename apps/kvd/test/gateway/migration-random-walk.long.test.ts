// Runs migration commands in random order, interleaved with gateway clients and a client that still writes
// directly to v2. A command may fail, but without an override flag it must never undo a change. Set `KV_SEED`
// for different walks.

import process from "node:process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { keys, put } from "../../../../testing/harness/keys.ts";
import {
  compact,
  etcdWithV2,
  hasEtcd,
  kvctl,
  newGateway,
  v3,
} from "../../../../testing/harness/migration.ts";

const SEED = Number(process.env["KV_SEED"] ?? 1);
const WALK_COUNT = 4;
const STEP_COUNT = 30;
const NAMES = ["/a", "/dir/b", "/dir/c", "/_hidden"];

const STEP = fc.record({
  what: fc.constantFrom(
    "write",
    "remove",
    "remove",
    "write to v2",
    "compact",
    "to-v3",
    "to-v3",
    "to-v3",
    "to-v2",
  ),
  key: fc.constantFrom(...NAMES),
});

const walks = await fc.sample(fc.noBias(fc.array(STEP, { minLength: STEP_COUNT, maxLength: STEP_COUNT })), {
  seed: SEED,
  numRuns: WALK_COUNT,
});

type Values = Record<string, string | undefined>;

function mostlyLacks(source: Values, target: Values): boolean {
  const there = NAMES.filter((name) => target[name] !== undefined);
  return there.filter((name) => source[name] === undefined).length * 2 > there.length;
}

async function valuesAt(url: string): Promise<Values> {
  const read = async (key: string) => [key, (await keys("GET", url, `${key}?quorum=true`)).body.node?.value];
  return Object.fromEntries(await Promise.all(NAMES.map(read)));
}

test.runIf(hasEtcd).for(walks.map((steps, walk) => ({ steps, walk })))(
  "no sequence of migrations undoes a write or a delete: walk $walk",
  { timeout: 300_000 },
  async ({ steps }) => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await kvctl(old, "gateway", "to-v2");
    const { clientUrl: url } = await newGateway(etcd);
    for (const key of NAMES) await put(url, key, "first");
    let servesV3 = false;
    /** Keys written directly to v2 while gateways serve v3. */
    let v2Only: Record<string, string> = {};
    /** The v3 keys while gateways proxy to v2. */
    let left: Values = {};
    const done: string[] = [];

    for (const [count, { what, key }] of steps.entries()) {
      done.push(`${what} ${key}`);
      const value = String(count);
      if (what === "write") await put(url, key, value);
      else if (what === "remove") await keys("DELETE", url, key);
      else if (what === "compact") await v3(etcd, "put", "other", value).then(() => compact(etcd));
      else if (what === "write to v2") {
        await put(old, key, value);
        if (servesV3) v2Only[key] = value;
      } else {
        const before = { served: await valuesAt(url), v2: await valuesAt(old) };
        const rejection = await kvctl(old, "gateway", what, "--data-dir", etcd.dataDir).then(
          () => null,
          String,
        );
        const wanted = rejection === null ? { ...before.served, ...v2Only } : before.served;
        const trace = `${done.join(", ")}: ${rejection}`;
        // A migration to the other API may fail only if it would lose data.
        const losesMost = mostlyLacks(wanted, before.v2);
        const mayReject = servesV3
          ? what === "to-v3" || Object.keys(v2Only).length > 0 || losesMost
          : what === "to-v3" && mostlyLacks(before.v2, left);
        expect(rejection ?? "", trace).toMatch(mayReject ? /^$|already serve v3|nothing was copied/ : /^$/);
        expect(await valuesAt(url), trace).toStrictEqual(wanted);
        expect(await valuesAt(old), trace).toStrictEqual(
          rejection === null && what === "to-v2" ? wanted : before.v2,
        );
        // Simulates an operator who overrides the error about newer v2 keys.
        const isForced = rejection !== null && what === "to-v2";
        if (isForced) await kvctl(old, "gateway", what, "--data-dir", etcd.dataDir, "--overwrite");
        if (servesV3 && what === "to-v2") left = await valuesAt(old);
        if (rejection === null || isForced) [servesV3, v2Only] = [what === "to-v3", {}];
      }
    }
  },
);
