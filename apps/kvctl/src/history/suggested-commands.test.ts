// Checks that a command that kvctl suggests addresses the same cluster as the same user.

import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";
import { kvctl } from "../../test/support/run-program.ts";

const NOWHERE = { ETCDCTL_PEERS: "http://127.0.0.1:1" };

test.each(["undo", "history /app"])(
  "the command from %s works in a shell with other settings",
  async (line) => {
    await using member = await new TestMember().start();
    await member.client.keys.set("/app/color", "green");
    await member.client.keys.set("/app/color", "red");

    const { stdout } = await member.run(...line.split(" "));
    const [command = ""] = stdout
      .match(/(?<=kvctl )undo .*/g)!
      .toSorted()
      .toReversed();

    expect(await kvctl([...command.split(" "), "--yes"], NOWHERE)).toMatchObject({ exitCode: 0 });
    expect((await member.client.keys.get("/app/color")).node.value).toBe("green");
  },
);

test.each([
  ["--username=alice:se:cret", " --username=alice"],
  ["--user=alice:secret", " --user=alice"],
  ["--username=a'b:secret", String.raw` '--username=a'\''b'`],
  ["--debug=false", ""],
])("after %s, undo's list ends with the endpoints and %j", async (flag, expected) => {
  await using member = await new TestMember().start();
  const { node } = await member.client.keys.set("/app/color", "green");
  const endpoints = `--endpoints=${member.client.endpoints.join()}`;

  const { stdout } = await member.run(flag, "-o", "json", "undo");

  expect(JSON.parse(stdout).command).toBe(
    `kvctl undo --change ${node.modifiedIndex} ${endpoints}${expected} --no-sync`,
  );
});

test("settings from variables are not repeated", async () => {
  await using member = await new TestMember().start();
  await member.client.keys.set("/app/color", "green");
  const environment = { ETCDCTL_ENDPOINTS: member.client.endpoints.join(), ETCDCTL_USERNAME: "a:secret" };

  expect((await kvctl(["--no-sync", "undo"], environment)).stdout).toMatch(/--change \d+ --no-sync\n$/);
});
