// Compares the Cluster page's banner with real writes while a member's disk hangs.

import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { delayFsyncs } from "../../../../testing/harness/slow-disk.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();

async function acceptsWrite({ clientUrl }: Member): Promise<boolean> {
  return (await fetch(`${clientUrl}/v2/keys/probe?value=1`, { method: "PUT" })).ok;
}

test.skipIf(path === null)(
  "the banner names a member with a hung disk, and agrees with a write",
  async () => {
    await using cluster = await startCluster(3, { flagsOf: () => ["--initial-feature-level=3"] });
    const leader = await cluster.leader();
    const [sick, other] = cluster.others(leader) as [Member, Member];
    await using browser = await Browser.start(path ?? "");
    const page = await browser.open(leader.clientUrl, "#/cluster");
    const banner = page.locator(".verdict");
    const card = (member: Member) => page.getByRole("article").filter({ hasText: member.peerUrl });
    await banner.getByText("Healthy: 3 of 3 members").waitFor();
    await page.getByText("Feature level").locator("..").getByText("4", { exact: true }).waitFor();

    await using hang = new AsyncDisposableStack();
    hang.use(await delayFsyncs(sick.process, 600_000));
    await banner.getByText(`${sick.name} has a stalled disk`).waitFor();
    expect(await banner.textContent()).toContain("Writes are available. One more failure loses quorum.");
    expect(await acceptsWrite(leader)).toBe(true);
    expect(await card(sick).textContent()).toContain("has a stalled disk");
    const offers = [sick, other].map((member) =>
      card(member).getByRole("button", { name: "Make leader" }).count(),
    );
    expect(await Promise.all(offers)).toEqual([0, 1]);

    await other.crash();
    await banner.getByText(`${other.name} is unreachable`).waitFor();
    expect(await banner.textContent()).toContain("No quorum: writes fail");
    expect(await acceptsWrite(leader)).toBe(false);
    expect(browser.complaints).toEqual([]);
  },
);
