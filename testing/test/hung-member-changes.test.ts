// A member with a hung disk applies no membership change, so it must not judge another one by its outdated members.

import { expect, test } from "vitest";
import { listing, scenario } from "./scenario.test.support.ts";

test("a member that could not save an addition does not consent to a removal", () =>
  scenario(async ({ a, b, c, d, run, sleep, until }) => {
    const hosts = [a, b, c, d];
    await run(hosts, listing("new", hosts));
    await until(() => hosts.every(({ server }) => server!.featureLevel >= 3));
    const leader = hosts.find(({ server }) => server!.leader === server!.id)!;
    const [sick, leaving] = hosts.filter((host) => host !== leader);
    sick.disk.hang(600_000);
    await sleep(2_000);
    await leader.server!.addMember(["http://10.0.1.1:2380"]);
    await sleep(1_000);

    // Two of the three members that it believes to remain would be a quorum.
    await expect(sick.server!.removeMember(leaving.server!.id)).rejects.toThrow("timed out");

    expect(leader.server!.members()).toHaveLength(5);
    await leader.write("after");
  }));
