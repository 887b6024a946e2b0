// The commands that move keys in any order, between clients of a gateway and a program that still writes to v2 itself. Each
// command may refuse; without a flag none of them may undo what somebody has done. `KV_SEED` draws other walks.

import process from "node:process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { keys, put } from "./harness/keys.ts";
import { compact, etcdWithV2, hasEtcd, isFull, kvctl, newGateway, v3 } from "./harness/moves.ts";

const SEED = Number(process.env["KV_SEED"] ?? 1);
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

const walks = fc.sample(fc.array(STEP, { minLength: STEP_COUNT, maxLength: STEP_COUNT }), {
  seed: SEED,
  numRuns: isFull ? 4 : 1,
  unbiased: true,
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
  "no order of moves undoes a write or a removal: walk $walk",
  { timeout: 300_000 },
  async ({ steps }) => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await kvctl(old, "gateway", "to-v2");
    const { clientUrl: url } = await newGateway(etcd);
    for (const key of NAMES) await put(url, key, "first");
    let servesV3 = false;
    /** What only v2 has got while gateways serve v3. */
    let apart: Record<string, string> = {};
    /** What v3 has while gateways pass requests on. */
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
        if (servesV3) apart[key] = value;
      } else {
        const before = { served: await valuesAt(url), v2: await valuesAt(old) };
        const refusal = await kvctl(old, "gateway", what, "--data-dir", etcd.dataDir).then(
          () => null,
          String,
        );
        const wanted = refusal === null ? { ...before.served, ...apart } : before.served;
        const story = `${done.join(", ")}: ${refusal}`;
        // Nothing stands in the way of a move to the other side unless that would lose something.
        const losesMost = mostlyLacks(wanted, before.v2);
        const mayRefuse = servesV3
          ? what === "to-v3" || Object.keys(apart).length > 0 || losesMost
          : what === "to-v3" && mostlyLacks(before.v2, left);
        expect(refusal ?? "", story).toMatch(mayRefuse ? /^$|serve v3 already|nothing was copied/ : /^$/);
        expect(await valuesAt(url), story).toStrictEqual(wanted);
        expect(await valuesAt(old), story).toStrictEqual(
          refusal === null && what === "to-v2" ? wanted : before.v2,
        );
        // As the operator does who is told that v2 has newer keys, and wants to go on.
        const isForced = refusal !== null && what === "to-v2";
        if (isForced) await kvctl(old, "gateway", what, "--data-dir", etcd.dataDir, "--overwrite");
        if (servesV3 && what === "to-v2") left = await valuesAt(old);
        if (refusal === null || isForced) [servesV3, apart] = [what === "to-v3", {}];
      }
    }
  },
);
