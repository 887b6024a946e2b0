import { Socket } from "node:net";
import { expect, test } from "vitest";
import { RequestMeter } from "../http/request-meter.ts";
import { fakeRequest } from "../http/testing/fake-request.ts";
import { RouteMetrics } from "../stats/route-metrics.ts";
import { ClientActivity } from "./client-activity.ts";

const GET = fakeRequest("GET", "/");
const from = (address: string, socket?: Socket) => ({ ...GET, remote: { address }, socket });

test("reports a steady rate across windows, and forgets an idle client", () => {
  let nowMs = 0;
  const activity = new ClientActivity({ now: () => nowMs });
  for (; nowMs < 13_000; nowMs += 100) activity.counterOf(from("a"), "app").count(nowMs % 200 === 0, false);
  expect(activity.report()).toMatchObject([
    { kind: "user", name: "app", requests: 10, writes: 5, errors: 0 },
  ]);
  nowMs += 10_000;
  expect(activity.report()).toEqual([]);
});

test("bounds the table without losing a user or a request", () => {
  const activity = new ClientActivity({ now: () => 0 });
  for (let i = 0; i < 5_000; i++) activity.counterOf(from(`address ${i}`), null).count(false, false);
  for (let i = 0; i < 5; i++) activity.counterOf(from("a"), "late").count(false, false);
  expect(activity.window().all()).toHaveLength(4_098);
  const rows = activity.report();
  expect([rows.length, rows[0]?.name, rows.at(-1)?.kind]).toEqual([101, "late", "other"]);
  expect(rows.reduce((sum, { requests }) => sum + requests, 0)).toBeCloseTo(1_001);
});

test("assigns a connection to its last user, and a silent one to its address", () => {
  const activity = new ClientActivity({ now: () => 0 });
  const [socket, watch] = [new Socket(), { reservedBytes: 1 }];
  activity.openByAddress = () => [["a", 3]];
  activity.counterOf(from("a", socket), "app").watch = watch;
  expect(activity.report()).toMatchObject([
    { name: "a", connections: 2, watches: 0 },
    { name: "app", connections: 1, watches: 1 },
  ]);
  watch.reservedBytes = 0;
  expect(activity.report()[1]).toMatchObject({ connections: 1, watches: 0 });
  socket.emit("close");
  expect(activity.report()).toMatchObject([{ name: "a" }]);
});

test("counts a fast path's responses but not its fallbacks, and a blocking query as a watch", () => {
  const [activity, routes] = [new ClientActivity({ now: () => 0 }), new RouteMetrics()];
  const meter = new RequestMeter(routes, activity, () => "route");
  const request = from("a", new Socket());
  meter.blocked(request, 1);
  expect(activity.report()).toMatchObject([{ watches: 1 }]);
  const ok = { status: 200, headers: [], body: "" };
  const { again } = meter.count(request, { ...ok, again: (path) => (path === "/hit" ? ok : null) });
  expect([again?.("/hit"), again?.("/miss")]).toEqual([ok, null]);
  expect([...routes.of("route").byStatus]).toEqual([[200, { count: 2 }]]);
  expect(activity.report()).toMatchObject([{ requests: 0.4, watches: 0 }]);
});
