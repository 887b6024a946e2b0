import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";

test.for([
  [[], 4],
  [["--level=1"], 3],
  [["--level=2"], 3],
  [["--level=3"], 3],
  [["--level=4"], 4],
] as const)("%j raises the level to %i", async ([flags, level]) => {
  await using member = await new TestMember().start({ featureLevel: 0 });
  const upgrade = async () => (await member.run("cluster", "upgrade", "--yes", ...flags)).stdout;

  expect(await upgrade()).toBe(`Raised the feature level to ${level}\n`);
  expect((await member.client.features()).level).toBe(level);
  expect(await upgrade()).toBe(`The cluster is already at feature level ${level}\n`);
});

test("level 3 rises to 4 after a confirmation that names the end of the rollback", async () => {
  await using member = await new TestMember().start({ featureLevel: 0 });
  await member.run("cluster", "upgrade", "--yes", "--level=3");

  expect((await member.run("cluster", "upgrade")).stderr).toContain("kvd 1.5 can no longer join");
  expect((await member.run("cluster", "upgrade", "--yes")).stdout).toBe("Raised the feature level to 4\n");
});
