// Changes the members with Debian's etcdctl, through the v3 API.

import { expect, test } from "vitest";
import { put } from "../../../../testing/harness/keys.ts";
import { settingsIn } from "../../../../testing/harness/kvctl.ts";
import { newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

function etcdctl({ clientUrl }: Member, line: string): Promise<string> {
  const flags = ["--endpoints", clientUrl, "--dial-timeout=30s", "--command-timeout=30s"];
  return outputOf("etcdctl", [...flags, ...line.split(" ")], { ETCDCTL_API: "3" });
}

test.runIf(isInstalled("etcdctl", ["--help"]))(
  "etcdctl replaces the founder of a cluster, which keeps its short indexes",
  async () => {
    // A busy machine must cause neither an election nor a failed probe.
    const timing = ["--election-timeout=10000"];
    await using first = await startSingle(["--feature-level=3", ...timing]);
    await using second = await newMember("second");
    const [firstId] = (await until("level 3", () => etcdctl(first, "member list").catch(() => null))).split(
      ",",
    );

    const added = await etcdctl(first, `member add second --learner --peer-urls=${second.peerUrl}`);
    const id = /Member +(\w+)/.exec(added)?.[1];
    await expect(etcdctl(first, `member promote ${id}`)).rejects.toThrow("in sync with leader");
    second.env = settingsIn(added);
    await second.start(timing);
    await etcdctl(first, `member promote ${id}`);

    const unstarted = await etcdctl(first, "member add third --peer-urls=http://127.0.0.1:1");
    await expect(etcdctl(first, `member remove ${id}`)).rejects.toThrow("not enough started members");
    await etcdctl(first, `member remove ${/Member +(\w+)/.exec(unstarted)?.[1]}`);

    await put(second.clientUrl, "/applied", "");
    const body = JSON.stringify({ targetID: String(BigInt(`0x${firstId}`)) });
    const onFollower = await fetch(`${second.clientUrl}/v3/maintenance/transfer-leadership`, {
      method: "POST",
      body,
    });
    expect(await onFollower.json()).toMatchObject({ code: 9, message: "etcdserver: not leader" });
    await etcdctl(first, `move-leader ${id}`);
    await put(second.clientUrl, "/applied", "");
    await etcdctl(second, `member remove ${firstId}`);
    expect(await etcdctl(second, "member list")).toMatch(/^\w+, started, second, .*, false\n$/);

    await second.process.kill("SIGTERM");
    await second.start(["--force-new-cluster"]);
    expect(String((await put(second.clientUrl, "/a", "")).modifiedIndex)).toHaveLength(14);
  },
);
