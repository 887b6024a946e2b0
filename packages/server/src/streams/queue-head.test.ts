import { expect, test } from "vitest";
import { bodyOf } from "../../test/support/http/fake-request.ts";
import { Fixture } from "../../test/support/http/local-reads.ts";

const HEAD = "/kv/list/q?unclaimed=true&recursive=true&values=false";
const nameOf = (index: number): string => String(index).padStart(20, "0");

async function head(fixture: Fixture, limit: number): Promise<string[]> {
  const body = await bodyOf(await fixture.get(`${HEAD}&limit=${limit}`));
  return [...body.matchAll(/"key":"\/q\/([^"]*)"/g)].map(([, key]) => key!);
}

test("lists the tickets, an item for each, the next unclaimed items, and counters without an item", async () => {
  const fixture = new Fixture();
  expect(await head(fixture, 1)).toEqual([]);
  for (let n = 3_000; n > 0; n--) fixture.set(`/1/q/items/${nameOf(n)}`, "job");
  for (let n = 1; n <= 2_500; n++) if (n !== 7) fixture.set(`/1/q/claims/${nameOf(n)}`, "consumer");
  const others = [`items/${nameOf(1e9)}`, "items/delayed-1", "items/named", "tries/gone"];
  const omitted = ["items/_note", "items/dir/file", "tries/named", "undelivered/1", "dead/items/1"];
  for (const key of ["claim-tickets/a", ...others, ...omitted]) fixture.set(`/1/q/${key}`, "");

  const first = [7, 2_501, 2_502].map((n) => `items/${nameOf(n)}`);
  expect(await head(fixture, 2)).toEqual(["claim-tickets/a", ...first, ...others]);
});

test.for([
  [63, "delayed", ["items/delayed-2"]],
  [64, "delayed", []],
  [64, "backoff", ["items/delayed-2"]],
] as const)("after %i items with the claim %s, the search finds %j", async ([count, claim, found]) => {
  const fixture = new Fixture();
  for (let n = 0; n < count; n++)
    for (const part of ["items", "claims"]) fixture.set(`/1/q/${part}/delayed-1-${n}`, claim);
  fixture.set("/1/q/items/delayed-2", "job");

  expect(await head(fixture, 1)).toEqual(found);
});

test("rejects the parameters that it would ignore", async () => {
  const fixture = new Fixture();
  for (const query of ["after=/q/a", "hidden=true", "self=true", "unchangedSince=0"])
    expect((await fixture.get(`${HEAD}&${query}`)).status).toBe(400);
});
