// Self-healing under `auto` after an address change or a `member add`.

import { expect, test } from "vitest";
import { listing, scenario } from "./scenario.test.support.ts";

test("a member that has moved replaces itself although the list has its old address", () =>
  scenario(async ({ a, b, c, d, run }) => {
    const options = listing("auto", [a, b, c]);
    await run([a, b, c], options);
    await a.write("kept");
    await a.server!.updateMember(c.server!.id, [d.peerUrl]);
    c.kill();

    await run([d], { ...options, name: "c" });

    expect(d.read()).toBe("kept");
    expect(d.server?.members()).toHaveLength(3);
  }));

test("a member that is listed at another address never bootstraps, and exits if it finds no cluster", () =>
  scenario(async ({ a, b, until }) => {
    b.start({ ...listing("auto", [a]), name: "a" });

    await until(() => b.error !== null);

    expect(b.error).toMatchObject({ fields: { code: "initial-cluster-url-mismatch" } });
  }));

test.each(["founder", "added"] as const)("the %s member heals under a leader with another token", (kind) =>
  scenario(async ({ a, b, c, d, run, until, sleep }) => {
    const tokenless = listing("auto", [a, b, c]);
    const founding = { ...listing("auto", [a, b]), initialClusterToken: "production" };
    await run([a, b], founding);
    await sleep(5_000);
    await a.server!.maintenance.addLearner([c.peerUrl], { autoPromote: true });
    await run([c], listing("existing", [a, b, c]));
    c.kill();
    await run([c], tokenless);
    await sleep(5_000);
    const [leader, lost, options] = kind === "founder" ? [c, b, founding] : [a, c, tokenless];
    const current = [a, b, c].find(({ server }) => server?.leader === server?.id)!;
    if (current !== leader) await current.server!.maintenance.transferLeadership(leader.server!.id);
    await leader.write("kept");

    lost.wipe();
    await run([lost], options);

    expect(lost.read()).toBe("kept");
    d.start(kind === "founder" ? { ...tokenless, initialClusterToken: "staging" } : tokenless);
    await until(() => d.hasLogged("different --initial-cluster-token"));
  }),
);
