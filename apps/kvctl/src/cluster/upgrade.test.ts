import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";

test.for([[], ["--level=1"], ["--level=2"], ["--level=3"]])("%j raises the level to 3", async (flags) => {
  await using member = await new TestMember().start({ featureLevel: 0 });
  const upgrade = async () => (await member.run("cluster", "upgrade", "--yes", ...flags)).stdout;

  expect(await upgrade()).toBe("Raised the feature level to 3\n");
  expect((await member.client.features()).level).toBe(3);
  expect(await upgrade()).toBe("The cluster is already at feature level 3\n");
});
