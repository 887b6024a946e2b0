// Tests how kvd introduces itself: its first log line, and the banner of a new single member on a terminal.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { describe, expect, test } from "vitest";
import { KVD_MAIN } from "../../../../testing/harness/built-programs.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";

const BANNER = /kvd \S+ is ready at feature level[^]*kvctl undo.*/;

/** Runs a member on a terminal until `pattern` appears and `use` has finished. Returns the screen. */
async function screenOf(
  member: Member,
  flags: readonly string[],
  pattern: RegExp,
  use: (match: string) => Promise<void> = async () => {},
): Promise<string> {
  const words = [process.execPath, KVD_MAIN, ...member.flags(), ...flags].map((word) => `'${word}'`);
  const line = `echo PID $$; exec ${words.join(" ")}`;
  await using terminal = new ServerProcess([], { command: ["script", "-qec", line, "/dev/null"] });
  const [, pid] = await until("the PID", () => /PID (\d+)\s/.exec(terminal.output));
  try {
    const [match] = await until(String(pattern), () => pattern.exec(terminal.output));
    await use(match);
  } finally {
    process.kill(Number(pid), "SIGKILL");
    await terminal.exit();
  }
  return terminal.output;
}

const alone = ({ name, peerUrl }: Member): string => `--initial-cluster=${name}=${peerUrl}`;

test("the log starts with kvd's name and version, before etcd's lines and those about flags", async () => {
  await using member = await newMember("a");
  await using server = new ServerProcess([...member.flags(), alone(member), "--force"], {
    env: { ETCD_SNAPSHOT_COUNT: "500" },
  });
  await server.logged(/leads the cluster/);

  expect(server.log).toMatch(
    /^.* I \| etcdmain: kvd \d\S* is starting\n.*"-force".*\n.*ETCD_SNAPSHOT_COUNT=500\n.*etcd Version: 2\.3\.8\n/,
  );
  expect(server.log + server.output).not.toContain("is ready at feature level");
});

describe.runIf(isInstalled("script", ["-qec", "true", "/dev/null"]))("on a terminal", () => {
  test("the banner's commands turn transactions on, store a file and undo it, and a restart has no banner", async () => {
    await using member = await newMember("a");
    const file = join(member.dir, "config.yaml");
    await writeFile(file, "color: green\n");

    await screenOf(member, [alone(member), "--initial-feature-level=0"], BANNER, async (banner) => {
      expect(banner).toContain(`export ETCDCTL_ENDPOINTS=${member.clientUrl}`);
      const commands = [...banner.matchAll(/^ {2}kvctl (.*)/gm)].map(([, line = ""]) => line.split(" "));
      const [upgrade = [], apply = [], undo = []] = commands;
      await kvctl([member], ...upgrade, "--yes");
      await kvctl([member], ...apply.slice(0, -1), file);
      await writeFile(file, "color: red\n");
      await kvctl([member], ...apply.slice(0, -1), file);
      await kvctl([member], ...undo, "--yes");
      expect(await kvctl([member], "get", "/config/color")).toBe("green\n");
    });

    expect(await screenOf(member, [], /leads the cluster/)).not.toMatch(BANNER);
  });

  test("by default, the banner does not suggest an upgrade", async () => {
    await using member = await newMember("a");

    const screen = await screenOf(member, [alone(member)], BANNER);

    expect(screen).toContain("is ready at feature level 4");
    expect(screen).not.toContain("cluster upgrade");
  });

  test("a JSON log has no banner", async () => {
    await using member = await newMember("a");

    const screen = await screenOf(member, [alone(member), "--log-format=json"], /leads the cluster/);

    expect(screen).not.toMatch(BANNER);
  });
});
