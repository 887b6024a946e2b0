import { expect, test } from "vitest";
import { Client } from "../client.ts";
import { NO_FAULTS, FaultyNetwork, simulate } from "../../test/support/simulation.ts";
import type { TransportRequest } from "../transport/transport.ts";
import { Counter } from "./counter.ts";

test("starts at 0 and returns the new total", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const counter = new Counter(connect(), "/n");

  expect(await time.run(counter.value())).toBe(0);
  expect(await time.run(counter.add(5))).toBe(5);
  expect(await time.run(counter.add(-7))).toBe(-2);
  expect(await time.run(counter.value())).toBe(-2);
});

test("rejects a key that does not contain a counter", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  server.put("/n", "many");

  await expect(time.run(new Counter(connect(), "/n").add(1))).rejects.toMatchObject({
    code: "E_NOT_A_COUNTER",
  });
});

/** Returns each call's total, error code or abort reason. */
function outcomes(calls: Promise<number>[]): Promise<unknown[]> {
  return Promise.all(calls.map((call) => call.catch((error) => error.code ?? error)));
}

test("an invalid amount or an overflow fails only its own call", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const counter = new Counter(connect(), "/n");
  const calls = [1, 0.5, 2, Number.MAX_SAFE_INTEGER, 3].map((amount) => counter.add(amount));

  expect(await time.run(outcomes(calls))).toEqual([1, "E_CONFIG", 3, "E_CONFIG", 6]);
});

test.for([
  ["before the swap", "quorum", false, 2],
  ["during a swap that wins", "prevIndex", false, 3],
  ["during a swap that loses", "prevIndex", true, 12],
] as const)("a call that aborts %s does not affect the others", async ([, marker, isOvertaken, total]) => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  const controller = new AbortController();
  network.send = (request: TransportRequest) => {
    if (request.path.includes(marker) && !controller.signal.aborted) {
      controller.abort("enough");
      if (isOvertaken) server.put("/n", "10 other-client");
    }
    return send(request);
  };
  const counter = new Counter(connect(network), "/n");

  const calls = [counter.add(1, { signal: controller.signal }), counter.add(2)];

  expect(await time.run(outcomes(calls))).toEqual(["enough", total]);
  expect(await time.run(counter.value())).toBe(total);
});

test("stops retrying a swap once all of its calls have aborted", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = (request: TransportRequest) =>
    request.path.includes("prevIndex") && time.nowMs < 10_000
      ? Promise.reject(new Error("reset"))
      : send(request);
  const counter = new Counter(connect(network), "/n");
  const controller = new AbortController();
  time.after(5_000, () => controller.abort("enough"));

  const calls = [counter.add(1, { signal: controller.signal }), time.delay(4_000).then(() => counter.add(2))];

  expect(await time.run(outcomes(calls))).toEqual(["enough", 2]);
});

test("fails with an unknown outcome if the response is lost and the history is cleared", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS, { historyLimit: 3 });
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  const counter = new Counter(connect(network), "/n");
  let isLost = false;
  let later: Promise<number> | undefined;
  network.send = async (request: TransportRequest) => {
    const response = await send(request);
    if (isLost || !request.path.includes("prevIndex")) return response;
    isLost = true;
    later = counter.add(4);
    for (let i = 0; i < 10; i++) server.put("/other", String(i));
    throw Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET" });
  };

  const results = await time.run(Promise.allSettled([counter.add(1), counter.add(2)]));

  const unknown = { reason: { code: "E_HISTORY_CLEARED", outcomeUnknown: true } };
  expect(results).toMatchObject([unknown, unknown]);
  expect(await time.run(later!)).toBe(7);
});

test("retries after losing a race, even if the history is cleared", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS, { historyLimit: 3 });
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  let isOvertaken = false;
  network.send = (request: TransportRequest) => {
    if (!isOvertaken && request.path.includes("prevIndex")) {
      isOvertaken = true;
      server.put("/n", "5 other-client");
      for (let i = 0; i < 10; i++) server.put("/other", String(i));
    }
    return send(request);
  };

  expect(await time.run(new Counter(connect(network), "/n").add(1))).toBe(6);
});

test("retries after losing a race to a refresh, which produces no event", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  let isRefreshed = false;
  network.send = async (request: TransportRequest) => {
    if (!isRefreshed && request.path.includes("prevIndex")) {
      isRefreshed = true;
      await connect().keys.refresh("/n", 3_600);
    }
    return send(request);
  };

  expect(await time.run(new Counter(connect(network), "/n").add(1))).toBe(1);

  expect(time.nowMs).toBeLessThan(10_000);
});

test("survives a concurrent restore, even if the store index has since passed the old one", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  server.index = 10;
  network.send = (request: TransportRequest) => {
    if (request.path.includes("prevIndex") && server.index < 100) {
      server.files.set("/n", { value: "7 old", createdIndex: 5, modifiedIndex: 5, expiresAtMs: Infinity });
      server.log.length = 0;
      server.index = 100;
    }
    return send(request);
  };

  expect(await time.run(new Counter(connect(network), "/n").add(1))).toBe(8);
});

test("backs off after losing races repeatedly", async () => {
  const { time, server, random } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  let overtakenCount = 0;
  network.send = (request: TransportRequest) => {
    if (overtakenCount < 24 && request.path.includes("prevIndex")) {
      server.put("/n", `${++overtakenCount} other-client`);
    }
    return send(request);
  };
  const client = new Client({ endpoints: ["http://a"], transport: network, clock: time, random: () => 0.5 });

  expect(await time.run(new Counter(client, "/n").add(1))).toBe(25);

  // The requests alone take less than a second of virtual time.
  expect(time.nowMs).toBeGreaterThan(25_000);
});
