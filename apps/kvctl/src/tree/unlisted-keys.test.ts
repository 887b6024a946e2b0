import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";

test("commands warn once if the member cannot list hidden keys", async () => {
  await using member = await new TestMember().start();
  await member.client.keys.set("/app/a", "1");
  member.hidesNames = true;

  for (const argv of [
    ["ls", "/app"],
    ["export", "/app"],
    ["diff", "/app", "/app"],
    ["pull", "/app", "--to", `${member.dataDir}-files`],
  ]) {
    const { exitCode, stderr } = await member.run(...argv);
    expect(exitCode, stderr).toBe(0);
    expect(stderr.match(/names that start with _ are omitted/g), argv[0]).toHaveLength(1);
  }
});
