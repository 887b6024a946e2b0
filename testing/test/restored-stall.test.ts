// The agreement on an index floor resumes from stored data, so a restored member must not run it ahead of its disk.

import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { restoreWith } from "../../packages/server/src/datadir/restore.ts";
import { AGREEMENT_PATH } from "../../packages/server/src/replication/recovery/floor-agreement.ts";
import { listing, scenario } from "./scenario.test.support.ts";

test.each([1, 2, 3])("a restored member applies the index floor only once it is saved (seed %i)", (seed) =>
  scenario(async ({ a, b, c, d, run, sleep, until }) => {
    await run([d], listing("new", [d]));
    await until(() => d.server!.featureLevel >= 3);
    await d.write("backed up");
    const backup = await Array.fromAsync(
      d.server!.maintenance.openBackup({ record: false }),
      (chunk) => new Uint8Array(chunk),
    );
    const hosts = [a, b, c];
    const options = listing("new", hosts);
    const { process } = d.listener!;
    for (const { name, disk } of hosts) {
      const deps = { fileSystem: disk.mount(process), clock: process, random: () => 0 };
      await restoreWith(
        Readable.from(backup),
        { dataDir: "/data", name, initialCluster: options.initialCluster },
        deps,
      );
    }
    for (const host of hosts) host.start(options);
    const leads = ({ server }: typeof a) => server !== null && server.leader === server.id;
    await until(() => hosts.some(leads) && hosts.every(({ server }) => server !== null));
    const sick = hosts.find((host) => !leads(host))!;
    const floorOf = ({ server }: typeof sick) => server!.peek(AGREEMENT_PATH)!.split("/")[1];
    expect(floorOf(sick)).toBeUndefined();

    sick.disk.hang(5_000);
    await until(() => hosts.every((host) => host === sick || floorOf(host) !== undefined));
    await sleep(1_000);
    expect(floorOf(sick)).toBeUndefined();

    await run(hosts, options);
    expect(new Set(hosts.map(floorOf)).size).toBe(1);
    expect(sick.read()).toBe("backed up");
  }, seed),
);
