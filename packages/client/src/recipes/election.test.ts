import { expect, test, vi } from "vitest";
import { NO_FAULTS, simulate } from "../../test/support/simulation.ts";
import { campaign, leaders } from "./election.ts";

test("an observer reads the election when the leader resigns, but not when a candidate joins", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const observer = connect();
  const first = await time.run(campaign(connect(), "/e", "first", { ttl: 60 }));
  const feed = leaders(observer, "/e");
  await time.run(feed.next());
  const get = vi.spyOn(observer.keys, "get");
  const next = feed.next();

  for (const name of "abc") await time.run(connect().keys.createInOrder("/e", `id/${name}`));
  await time.run(time.delay(1_000));
  await time.run(first.release());

  expect((await time.run(next)).value).toMatchObject({ value: "a" });
  expect(get).toHaveBeenCalledTimes(1);
});
