import { Socket } from "node:net";
import { expect, test } from "vitest";
import { RequestMeter } from "../http/call/request-meter.ts";
import { fakeRequest } from "../../test/support/http/fake-request.ts";
import { ManualClock } from "../../test/support/server.ts";
import { RouteMetrics } from "../stats/route-metrics.ts";
import { ClientActivity } from "./client-activity.ts";
import { ClientRows } from "./client-rows.ts";

const STOPPED = { now: () => 0, after: () => () => undefined };
const GET = fakeRequest("GET", "/");
const from = (address: string, socket?: Socket) => ({ ...GET, remote: { address }, socket });

test("reports a steady rate across windows, and forgets an idle client", () => {
  let nowMs = 0;
  const activity = new ClientActivity({ ...STOPPED, now: () => nowMs });
  for (; nowMs < 13_000; nowMs += 100) activity.counterOf(from("a"), "app").count(nowMs % 200 === 0, false);
  expect(activity.report()).toMatchObject([
    { kind: "user", name: "app", requests: 10, writes: 5, errors: 0 },
  ]);
  nowMs += 10_000;
  expect(activity.report()).toEqual([]);
});

test("bounds the table without losing a user or a request", () => {
  const activity = new ClientActivity(STOPPED);
  for (let i = 0; i < 5_000; i++) activity.counterOf(from(`address ${i}`), null).count(false, false);
  for (let i = 0; i < 5; i++) activity.counterOf(from("a"), "late").count(false, false);
  expect(activity.window().all()).toHaveLength(4_098);
  const rows = activity.report();
  expect([rows.length, rows[0]?.name, rows.at(-1)?.kind]).toEqual([101, "late", "other"]);
  expect(rows.reduce((sum, { requests }) => sum + requests, 0)).toBeCloseTo(1_001);
});

test("assigns a connection to its last user, and a silent one to its address", () => {
  const activity = new ClientActivity(STOPPED);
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
  const [activity, routes] = [new ClientActivity(STOPPED), new RouteMetrics()];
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

test("counts a stream's bytes in the window in which they were sent, and those of a closed connection", () => {
  const clock = new ManualClock();
  const activity = new ClientActivity(clock);
  let sentBytes = 0;
  const socket = Object.defineProperty(new Socket(), "bytesWritten", { get: () => sentBytes });
  activity.counterOf(from("a", socket), "app");
  for (let second = 0; second < 63; second++) {
    sentBytes += second < 30 ? 9_000 : 100;
    clock.advance(1_000);
  }
  socket.emit("close");
  expect(activity.report()).toMatchObject([{ name: "app", sentBytes: 100, connections: 0 }]);
});

test("ranks by the largest share of any resource, unless the resource is hardly used", () => {
  const rows = new ClientRows();
  const uses = {
    lock: { leases: 1 },
    web: { requests: 300, receivedBytes: 60_000 },
    api: { requests: 400, sentBytes: 200_000 },
    reader: { requests: 1, sentBytes: 2e6 },
    writer: { requests: 1, receivedBytes: 2e6 },
  };
  for (const [name, use] of Object.entries(uses)) Object.assign(rows.row("user", name), use);
  expect(rows.heaviest().map(({ name }) => name)).toEqual(["writer", "reader", "api", "web", "lock"]);
});
