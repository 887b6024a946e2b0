// The verdict of `cluster status`, against three fake members that report any combination of faults.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

const NAMES = ["a", "b", "c"];

/** A later release may report a fault that this kvctl does not know. */
const FAULTS = ["unreachable", "lagging", "disk stalled", "snapshot stalled", "unknown fault"];

interface Behaviour {
  readonly isHealthy: boolean;
  /** The status of `/kv/members`. etcd lacks the route. */
  readonly listStatus: number;
  /** The fault that this member reports for each member. */
  readonly faults: readonly (string | null)[];
}

/** Returns `usual` most of the time, so that many cases have just one fault. */
function mostly<T>(usual: T, weight: number, others: readonly T[]): fc.Arbitrary<T> {
  return fc.oneof({ arbitrary: fc.constant(usual), weight }, fc.constantFrom(...others));
}

const perMember = { minLength: NAMES.length, maxLength: NAMES.length };
const behaviour: fc.Arbitrary<Behaviour> = fc.record({
  isHealthy: mostly(true, 7, [false]),
  listStatus: mostly(200, 4, [404, 500]),
  faults: fc.array(mostly<string | null>(null, 6, FAULTS), perMember),
});

/** Starts the fake members, and returns their URLs. */
async function startMembers(behaviourOf: (at: number) => Behaviour): Promise<string[]> {
  const urls: string[] = [];
  function respond(at: number, path: string | undefined): readonly [status: number, body?: object] {
    const { isHealthy, listStatus, faults } = behaviourOf(at);
    const members = NAMES.map((name, i) => ({ id: name, name, peerURLs: [], clientURLs: [urls[i]] }));
    if (path === "/health") return [isHealthy ? 200 : 503, { health: String(isHealthy) }];
    if (path === "/v2/members") return [200, { members }];
    if (path !== "/kv/members") return [404];
    if (listStatus !== 200) return [listStatus];
    const details = { isLearner: false, behind: 0, featureLevel: 3 };
    return [200, { members: members.map((one, i) => ({ ...one, ...details, quorumFault: faults[i] })) }];
  }
  for (const at of NAMES.keys()) {
    const server = createServer((request, response) => {
      const [status, body] = respond(at, request.url);
      response.writeHead(status).end(JSON.stringify(body));
    });
    onTestFinished(() => server[Symbol.asyncDispose]());
    await once(server.listen(0, "127.0.0.1"), "listening");
    urls.push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  return urls;
}

test("a member is healthy exactly if it serves, and neither it nor a healthy member reports a fault", async () => {
  let current: readonly Behaviour[] = [];
  const [url] = await startMembers((at) => current[at]!);
  const property = fc.property(fc.array(behaviour, perMember), async (behaviours) => {
    current = behaviours;
    const witnesses = behaviours.filter(({ isHealthy, listStatus }) => isHealthy && listStatus === 200);
    const expected = behaviours.map(
      ({ isHealthy, listStatus }, at) =>
        isHealthy && listStatus !== 500 && witnesses.every(({ faults }) => faults[at] === null),
    );

    const { exitCode, stdout } = await kvctl([`--endpoints=${url}`, "-o", "json", "cluster", "status"]);

    const { members } = JSON.parse(stdout) as { members: { health: string }[] };
    expect(members.map(({ health }) => health === "healthy")).toEqual(expected);
    expect(exitCode).toBe(expected.every(Boolean) ? 0 : 5);
  });
  await fc.assert(property, { numRuns: 60 });
});
