// Tests that a simulated pause delays callbacks without reordering them, which TCP streams rely on.

import { expect, test } from "vitest";
import { SimProcess } from "../sim/environment/process.ts";
import { World } from "../sim/environment/world.ts";

test.for([
  { name: "a second pause extends the first", pausesAtMs: [0, 50], secondAtMs: 60, resumeMs: 150 },
  { name: "data arrives just as the pause ends", pausesAtMs: [0], secondAtMs: 100, resumeMs: 100 },
])("a paused process receives data in order if $name", async ({ pausesAtMs, secondAtMs, resumeMs }) => {
  const world = new World(1, null);
  const process = new SimProcess(world, { clockOffsetMs: 0 });
  const received: [string, number][] = [];
  for (const atMs of pausesAtMs) world.at(atMs, () => process.pause(100));
  world.at(10, () => process.run(() => received.push(["first", world.nowMs])));
  world.at(secondAtMs, () => process.run(() => received.push(["second", world.nowMs])));

  await world.run(() => world.sleep(200));

  expect(world.violation).toBeNull();
  expect(received).toEqual([
    ["first", resumeMs],
    ["second", resumeMs],
  ]);
});
