// Members that start without data, in the orders and with the crashes that are hard to hit at random.

import { describe, expect, test, vi } from "vitest";
import * as peerReports from "../../packages/server/src/cluster/peer-reports.ts";
import { fakeRequest } from "../../packages/server/test/support/http/fake-request.ts";
import { listing, scenario } from "./scenario.test.support.ts";
import { repetitions } from "../support/sampled.mjs";

describe("new and existing", () => {
  test.each(["new", "existing"] as const)(
    "a wiped member with state %s never helps to elect a lagging peer",
    (state) =>
      scenario(async ({ a, b, c, run, sleep, until }) => {
        const options = listing(state, [a, b, c]);
        await run([a, b, c], listing("new", [a, b, c]));
        await sleep(1_000);
        c.kill();
        await sleep(3_000);
        await a.write("acknowledged");
        a.kill();
        b.wipe();
        b.start(listing("new", [a, b, c]));
        await sleep(3_000);
        c.start(options);

        for (let restart = 0; restart < 3; restart++) {
          await until(() => b.error !== null);
          expect(b.error).toMatchObject({ fields: { code: "already-bootstrapped" } });
          expect(c.server?.leader).toBe("0");
          b.start(options);
        }
        await run([a, c], options);
        expect(c.read()).toBe("acknowledged");
      }),
  );

  test("a replacement joins although its first peer still lists the previous member", () =>
    scenario(async ({ a, b, c, d, run, sleep, isolate }) => {
      // The quorum check would reject a fourth voter while one of three is unreachable.
      await run([a, b, c, d], { ...listing("new", [a, b, c, d]), strictReconfigCheck: false });
      await sleep(1_000);
      const id = d.server!.id;
      isolate(a, [b, c]);
      await sleep(10_000);
      await b.server?.removeMember(id);
      d.wipe();
      await sleep(5_000);
      await b.server?.addMember([d.peerUrl]);

      await run([d], listing("existing", [a, b, c, d]));
      expect(d.server?.id).not.toBe(id);
    }));

  test("an initial member that returns late follows a leader that it has never heard of", () =>
    scenario(async ({ a, b, c, d, run, sleep }) => {
      const options = { ...listing("new", [a, b, c]), featureLevel: 0 } as const;
      c.start(options);
      await sleep(3_000);
      c.kill();
      await run([a, b], options);
      await a.server?.addMember([d.peerUrl]);
      await run([d], listing("existing", [a, b, c, d]));
      await a.server?.removeMember(b.server!.id);
      b.kill();
      await sleep(10_000);
      await d.write("kept");
      a.kill();

      await run([c], options);
      expect(c.read()).toBe("kept");
    }));

  test("an empty member serves nothing while a listed peer is in another cluster", () =>
    scenario(async ({ a, b, c, run, sleep }) => {
      const options = listing("new", [a, b, c]);
      b.start(options);
      await sleep(5_000);
      await run([a], listing("new", [a]));
      c.start(options);
      await sleep(20_000);

      expect(c.server).toBeNull();
      expect(await b.server?.readiness.wait("state", AbortSignal.abort())).toBeTypeOf("string");
      expect([b, c].map((host) => host.hasLogged("other-cluster-running"))).toStrictEqual([true, true]);
      a.kill();
      await run([b, c], options);
    }));
});

const DISK_OPERATIONS = repetitions(Array.from({ length: 30 }, (_, n) => n + 1));

describe.each(DISK_OPERATIONS)("at disk operation %i of the first start", (nth) => {
  test.each(["new", "auto"] as const)("all members with state %s can lose power", (state) =>
    scenario(async ({ a, b, c, run }) => {
      const options = listing(state, [a, b, c]);
      for (const host of [a, b, c]) {
        host.disk.crashAt(nth, () => {
          host.disk.losePower();
          host.kill();
          host.start(options);
        });
      }
      await run([a, b, c], options);
      expect(new Set([a, b, c].map(({ server }) => server?.clusterId)).size).toBe(1);
    }, nth),
  );

  test.each(["kill", "wipe"] as const)("auto survives a %s of an initial member and of a joiner", (fault) =>
    scenario(async ({ a, b, c, d, run, sleep }) => {
      const options = listing("auto", [a, b, c]);
      for (const host of [c, d]) {
        host.disk.crashAt(nth, () => {
          host[fault]();
          host.start(options);
        });
      }
      await run([a, b, c, d], options);
      await sleep(100);
      expect(
        a.server
          ?.members()
          .map(({ name }) => name)
          .toSorted(),
      ).toStrictEqual(["a", "b", "c", "d"]);
    }, nth),
  );
});

describe("auto", () => {
  test("the only listed member rejoins the grown cluster after a wipe, even if it crashes meanwhile", () =>
    scenario(async ({ a, b, c, run, until, sleep }) => {
      const options = listing("auto", [a]);
      await run([a, b, c], options);
      await a.write("kept");
      a.wipe();
      a.start(options);
      await until(() => [b, c].some((host) => host.hasLogged("member-replaced")));
      for (const host of [a, b, c]) host.kill();
      a.start(options);
      await sleep(20_000);

      expect(a.server).toBeNull();
      await run([a, b, c], options);
      expect(a.read()).toBe("kept");
    }));

  test("two wiped members of three wait until the survivor is forced", () =>
    scenario(async ({ a, b, c, run, sleep }) => {
      const options = listing("auto", [a, b, c]);
      await run([a, b, c], options);
      await a.write("kept");
      for (const host of [b, c]) host.wipe();
      for (const host of [b, c]) host.start(options);
      await sleep(20_000);

      expect([b.server, c.server]).toStrictEqual([null, null]);
      a.kill();
      await run([a, b, c], { ...options, forceNewCluster: true });
      expect([b.read(), c.read()]).toStrictEqual(["kept", "kept"]);
    }));

  test("empty listed members join an unlisted member that was forced", () =>
    scenario(async ({ a, b, c, run }) => {
      const options = listing("auto", [a, b]);
      await run([a, b, c], options);
      await c.write("kept");
      for (const host of [a, b]) host.wipe();
      c.kill();
      await run([c], { ...options, forceNewCluster: true });

      await run([a, b], options);
      expect([a.read(), b.read()]).toStrictEqual(["kept", "kept"]);
    }));

  test("a learner that is down neither blocks the next joiner nor is removed", () =>
    scenario(async ({ a, b, c, run, until }) => {
      const options = listing("auto", [a]);
      await run([a], options);
      b.start(options);
      await until(() => a.server?.learners().length === 1);
      b.kill();

      await run([c], options);
      expect(a.server?.learners()).toHaveLength(1);
      await run([b], options);
    }));

  test("a read replica remains one after a wipe", () =>
    scenario(async ({ a, b, run, sleep }) => {
      const options = listing("auto", [a]);
      await run([a], options);
      await a.server?.maintenance.addLearner([b.peerUrl], { autoPromote: false });
      for (let round = 0; round < 2; round++) {
        b.wipe();
        b.start(options);
        await sleep(10_000);
        expect(a.server?.learners()).toStrictEqual([b.server?.id]);
      }
    }));

  test("a removed member joins again once it is empty", () =>
    scenario(async ({ a, b, c, run }) => {
      const options = listing("auto", [a, b, c]);
      await run([a, b, c], options);
      const id = c.server!.id;
      await a.server?.removeMember(id);
      c.wipe();

      await run([c], options);
      expect(c.server?.id).not.toBe(id);
    }));

  test("a cluster admits a joiner once all its members have restarted with auto", () =>
    scenario(async ({ a, b, c, d, run, sleep }) => {
      const options = listing("auto", [a, b, c]);
      await run([a, b, c], listing("new", [a, b, c]));
      d.start(options);
      await sleep(10_000);
      expect(d.hasLogged("does not run with")).toBe(true);

      for (const host of [a, b, c]) {
        await sleep(5_000);
        expect(d.server).toBeNull();
        host.kill();
        await run([host], options);
      }
      await run([d], options);
    }));

  test("a joiner of kv 1.5 waits at feature level 4, and replaces no member", () =>
    scenario(async ({ a, b, c, run, until }) => {
      const options = listing("auto", [a, b, c]);
      await run([a, b, c], options);
      await until(() => a.server?.featureLevel === 4);
      const memberIds = () => a.server?.members().map(({ id }) => id);
      const before = memberIds();
      const { parseJoinReport } = peerReports;
      using _ = vi
        .spyOn(peerReports, "parseJoinReport")
        .mockImplementation((text) => parseJoinReport(text?.replace(/"maxLevel":\d+,/, "") ?? text));
      c.wipe();
      c.start(options);

      await until(() => c.hasLogged("requires a newer kvd"));
      expect(memberIds()).toEqual(before);
    }));

  test.each([
    ["different --initial-cluster-token", { initialClusterToken: "other" }],
    ["has this name, but the peer URL", { name: "b" }],
    ["has this peer URL, but the name", { name: "renamed" }],
    ["cannot reach this member", { initialAdvertisePeerUrls: ["http://10.0.0.2:2380"] }],
  ])("a joiner waits and changes nothing: %s", (reason, change) =>
    scenario(async ({ a, b, c, run, sleep }) => {
      const options = listing("auto", [a]);
      await run([a, b, c], options);
      const members = a.server?.members();
      c.wipe();
      c.start({ ...options, ...change });
      await sleep(10_000);

      expect(c.lines.join("\n")).toContain(reason);
      expect(a.server?.members()).toStrictEqual(members);
    }),
  );

  test.each(["list", "token"])("members with a different %s do not bootstrap", (difference) =>
    scenario(async ({ a, b, c, sleep }) => {
      const options = listing("auto", [a, b]);
      a.start(options);
      b.start(
        difference === "list" ? listing("auto", [a, b, c]) : { ...options, initialClusterToken: "other" },
      );
      await sleep(10_000);

      expect([a.server, b.server]).toStrictEqual([null, null]);
      expect(a.hasLogged("b has a different")).toBe(true);
    }),
  );

  test("rejects join requests from browsers, for other clusters and with invalid URLs", () =>
    scenario(async ({ a, b, run }) => {
      await run([a], listing("auto", [a]));
      const { clusterId, peerHandler } = a.server!;
      const post = async (query: string, headers = {}) =>
        (await peerHandler(fakeRequest("POST", `/kv/join?id=1&${query}`, { headers }))).status;

      expect(await post(`clusterId=${clusterId}&peerUrls=${b.peerUrl}`, { origin: "null" })).toBe(403);
      expect(await post(`clusterId=1&peerUrls=${b.peerUrl}`)).toBe(412);
      expect(await post(`clusterId=${clusterId}&peerUrls=b`)).toBe(400);
    }));
});
