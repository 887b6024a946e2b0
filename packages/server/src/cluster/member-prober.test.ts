// The cache of probe results. The peers have no URLs, so no probe leaves the process.

import { parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { MemberProber, type MemberProberDeps } from "./member-prober.ts";

const CACHE_TTL_MS = 1_000;
const PEERS = ["a", "b", "c"].map((id) => parseNodeId(id));

const peer = fc.constantFrom(...PEERS);
const change = fc.oneof(
  fc.record({ waitMs: fc.constantFrom(0, 1, CACHE_TTL_MS / 2, CACHE_TTL_MS - 1, CACHE_TTL_MS) }),
  fc.record({ reconnect: peer }),
  fc.record({ addOrRemove: peer }),
);

test.each(["statuses", "faults"] as const)(
  "%s are reused for a second, unless the members or their connections change",
  async (method) => {
    const property = fc.property(fc.array(change, { maxLength: 20 }), async (changes) => {
      let [nowMs, startMs, connectionCount] = [0, 0, 0];
      const activeSince = new Map(PEERS.map((id) => [id, 0]));
      const prober = new MemberProber({
        server: new MemoryServer(() => 0n),
        members: () => [...activeSince.keys()].map((id) => ({ id, name: id, peerUrls: [], clientUrls: [] })),
        transport: {
          activeSince: (id: (typeof PEERS)[number]) => activeSince.get(id),
          inactiveSince: () => null,
        },
        clock: { now: () => nowMs, unixMs: () => nowMs },
        logger: { debug: () => undefined },
        config: { electionMs: 1_000 },
      } as unknown as MemberProberDeps);
      let previous = await prober[method]();

      for (const step of changes) {
        const before = [...activeSince].join();
        if ("waitMs" in step) nowMs += step.waitMs;
        else if ("reconnect" in step) activeSince.set(step.reconnect, ++connectionCount);
        else if (!activeSince.delete(step.addOrRemove)) activeSince.set(step.addOrRemove, 0);
        const isValid = [...activeSince].join() === before && nowMs - startMs < CACHE_TTL_MS;

        const results = await prober[method]();

        expect(results === previous).toBe(isValid);
        expect([...results.keys()]).toEqual([...activeSince.keys()]);
        if (!isValid) [previous, startMs] = [results, nowMs];
      }
    });
    await fc.assert(property);
  },
);
