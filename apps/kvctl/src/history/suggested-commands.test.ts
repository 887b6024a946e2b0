// Checks that a command that kvctl suggests addresses the same cluster as the same user.

import { expect, test } from "vitest";
import { lock } from "@kv/client";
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

test.each([0, 1] as const)(
  "at level %i, undo passes over the removal of a lock's directory",
  async (featureLevel) => {
    await using member = await new TestMember().start({ featureLevel });
    await member.client.keys.set("/app/color", "green");
    await member.client.keys.set("/app/color", "red");
    for (const name of ["a", "b"])
      await (
        await lock(member.client, `/app/locks/${name}`, { ttl: 60, removeEmptyDirectory: true })
      ).release();

    expect((await member.run("undo")).stdout).not.toContain("locks");
    await member.run("undo", "/app", "--yes");

    expect((await member.client.keys.get("/app/color")).node.value).toBe("green");
  },
);

test("undo restores a directory that was removed after its last ordinary key", async () => {
  await using member = await new TestMember().start();
  await member.client.keys.set("/app/jobs/a", "1");
  await member.client.keys.delete("/app/jobs/a");
  await member.client.keys.delete("/app/jobs", { dir: true });

  await member.run("undo", "/app", "--yes");

  expect((await member.client.keys.get("/app/jobs")).node.nodes ?? []).toEqual([]);
});
