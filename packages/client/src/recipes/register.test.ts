import { expect, test, vi } from "vitest";
import { Client } from "../client.ts";
import type { Clock } from "../runtime/clock.ts";
import { abortAfter, NO_FAULTS, FaultyNetwork, simulate } from "../../test/support/simulation.ts";
import { register } from "./register.ts";

const TTL = 6;

/** Denies all reads, as for a role with only write permission. */
function denyReads(network: FaultyNetwork): void {
  const send = network.send.bind(network);
  network.send = (request) => {
    if (request.method !== "GET") return send(request);
    const rejection = { errorCode: 110, message: "no", cause: "Insufficient credentials", index: 0 };
    const body = (async function* () {
      yield Buffer.from(JSON.stringify(rejection));
    })();
    return Promise.resolve({ status: 401, header: () => null, body });
  };
}

test("recreates the key after an outage longer than the TTL", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  network.faults = { ...NO_FAULTS, refused: 1 };
  await time.run(time.delay(20_000));
  const whileCutOff = server.files.has("/web/1");
  network.faults = NO_FAULTS;
  await time.run(time.delay(20_000));

  expect(whileCutOff).toBe(false);
  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("recreates the key after an outage that starts right after the first write", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = async (request) => {
    const response = await send(request);
    if (server.index === 1) {
      network.faults = { ...NO_FAULTS, refused: 1 };
      time.after(20_000, () => (network.faults = NO_FAULTS));
    }
    return response;
  };

  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  expect(server.index).toBeGreaterThan(1);
  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("recreates the key if the first write was delayed for longer than the TTL", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = async (request) => {
    const response = await send(request);
    if (server.index === 1) server.remove("/web/1", "expire");
    return response;
  };

  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("fails with E_LOST if no heartbeat ever succeeds within the TTL", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = (request) => {
    network.faults = { ...NO_FAULTS, refused: request.body?.includes("refresh=true") === true ? 1 : 0 };
    return send(request);
  };

  const registering = register(connect(network), "/web/1", "here", { ttl: TTL });

  await expect(time.run(registering)).rejects.toMatchObject({ code: "E_LOST", cause: null });
});

test("survives 404 responses from a proxy that has no backends", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));
  const send = network.send.bind(network);
  network.send = () => {
    const body = (async function* () {
      yield Buffer.from("404 page not found");
    })();
    return Promise.resolve({ status: 404, header: () => null, body });
  };
  time.after(20_000, () => (network.send = send));

  await time.run(time.delay(40_000));

  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("recreates the key again if a second outage interrupts recovery", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));
  const send = network.send.bind(network);
  let outageCount = 0;
  network.send = async (request) => {
    const response = await send(request);
    if (request.path.includes("prevExist=false") && outageCount < 2) {
      outageCount++;
      network.faults = { ...NO_FAULTS, refused: 1 };
      time.after(20_000, () => (network.faults = NO_FAULTS));
    }
    return response;
  };

  server.remove("/web/1", "expire");
  await time.run(time.delay(120_000));

  expect(outageCount).toBe(2);
  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("aborts with E_TAKEN and leaves the key alone if another client overwrites it", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const registration = await time.run(register(connect(), "/web/1", "here", { ttl: TTL }));

  server.put("/web/1", "there");
  await time.run(time.delay(10_000));
  await time.run(registration.close());

  expect(registration.signal.reason).toMatchObject({ code: "E_TAKEN" });
  expect(server.files.get("/web/1")?.value).toBe("there");
});

test("aborts with E_TAKEN if the other client's value has a TTL", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const previous = await time.run(register(connect(), "/web/1", "here", { ttl: TTL }));
  const next = await time.run(register(connect(), "/web/1", "there", { ttl: TTL }));

  await time.run(time.delay(10_000));

  expect(previous.signal.reason).toMatchObject({ code: "E_TAKEN" });
  expect(next.signal.aborted).toBe(false);
  expect(server.files.get("/web/1")?.value).toBe("there");
});

test("survives a restore that brings back another client's expired value", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));
  const send = network.send.bind(network);
  let isRestored = false;
  network.send = (request) => {
    if (!isRestored && request.path.includes("prevExist=false")) {
      isRestored = true; // The leader deletes the restored key shortly.
      const previous = { value: "there", createdIndex: 1, modifiedIndex: 1, expiresAtMs: time.nowMs + 700 };
      server.files.set("/web/1", previous);
    }
    return send(request);
  };

  server.files.delete("/web/1");
  await time.run(time.delay(20_000));

  expect(isRestored).toBe(true);
  expect(server.files.get("/web/1")?.value).toBe("here");
  expect(registration.signal.aborted).toBe(false);
});

test("survives an outage shorter than the TTL without read permission", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  denyReads(network);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  network.faults = { ...NO_FAULTS, refused: 1 };
  await time.run(time.delay(5_200)); // The local lease expires after 4.8 s, and the key after 6 s.
  const isStillThere = server.files.has("/web/1");
  network.faults = NO_FAULTS;
  await time.run(time.delay(20_000));

  expect(isStillThere).toBe(true);
  expect(registration.signal.aborted).toBe(false);
  expect(server.files.get("/web/1")?.value).toBe("here");
});

test("aborts with E_TAKEN without read permission", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  denyReads(network);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  server.put("/web/1", "there");
  await time.run(time.delay(10_000));

  expect(registration.signal.reason).toMatchObject({ code: "E_TAKEN" });
});

test("deletes the key on close, idempotently", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const registration = await time.run(register(connect(), "/web/1", "here", { ttl: TTL }));

  await time.run(registration.close());
  await time.run(registration.close());

  expect(server.files.size).toBe(0);
  expect(registration.signal.aborted).toBe(false);
});

test("leaves the key on close if a newer process has registered the same value", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const previous = await time.run(register(connect(), "/web/1", "here", { ttl: TTL }));
  const next = await time.run(register(connect(), "/web/1", "here", { ttl: TTL }));

  await time.run(time.delay(10_000)); // Both processes have refreshed the key by now.
  await time.run(previous.close());
  const isLeft = server.files.has("/web/1");
  await time.run(next.close());

  expect(isLeft).toBe(true);
  expect(server.files.size).toBe(0);
});

test("deletes the key on close without read permission", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  denyReads(network);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));

  await time.run(registration.close());

  expect(server.files.size).toBe(0);
});

test("deletes the key on close while it is being recreated", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));
  const { promise: closing, resolve } = Promise.withResolvers<void>();
  const send = network.send.bind(network);
  network.send = async (request) => {
    const response = await send(request);
    if (request.path.includes("prevExist=false")) resolve(registration.close());
    return response;
  };

  server.remove("/web/1", "expire");
  await time.run(closing);

  expect(server.files.size).toBe(0);
});

test("aborts close by signal if the server is unreachable, and lets the key expire", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const registration = await time.run(register(connect(network), "/web/1", "here", { ttl: TTL }));
  const controller = new AbortController();
  network.faults = { ...NO_FAULTS, refused: 1 };
  time.after(1_000, () => controller.abort("enough"));

  await expect(time.run(registration.close({ signal: controller.signal }))).rejects.toBe("enough");

  expect(server.files.has("/web/1")).toBe(true);
  await time.run(time.delay(TTL * 1_000 + 1_000));
  expect(server.files.has("/web/1")).toBe(false);
});

test("applies timeoutMs to the first write and to later recreations", async () => {
  const { time, server, random } = simulate(1, NO_FAULTS);
  const requestedMs: number[] = [];
  const clock: Clock = {
    after: (delayMs, callback) => {
      requestedMs.push(delayMs);
      return time.after(delayMs, callback);
    },
  };
  const transport = new FaultyNetwork(server, time, random, NO_FAULTS);
  const client = new Client({ endpoints: ["http://a"], transport, clock });
  await time.run(register(client, "/web/1", "here", { ttl: TTL, timeoutMs: 7_777 }));

  server.remove("/web/1");
  await time.run(time.delay(10_000));

  expect(server.files.has("/web/1")).toBe(true);
  // The first write follows a question about write IDs.
  expect(requestedMs.filter((delayMs) => delayMs === 7_777)).toHaveLength(3);
});

test("refreshes and deletes a long value without putting it in the URL", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  const longest = { path: 0 };
  network.send = (request) => {
    longest.path = Math.max(longest.path, request.path.length);
    return send(request);
  };
  const value = JSON.stringify({ tags: Array.from({ length: 2_000 }, (_, n) => `tag ${n}`) });

  const registration = await time.run(register(connect(network), "/web/1", value, { ttl: TTL }));
  await time.run(time.delay(20_000));
  const isKept = server.files.get("/web/1")?.value === value;
  await time.run(registration.close());

  expect([isKept, registration.signal.aborted, server.files.size]).toEqual([true, false, 0]);
  expect(longest.path).toBeLessThan(4_096);
});

test("rejects an empty value", async () => {
  await expect(register(simulate(1, NO_FAULTS).connect(), "/web/1", "", { ttl: TTL })).rejects.toMatchObject({
    code: "E_CONFIG",
  });
});

test("leaves no key if aborted during the first write", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const controller = new AbortController();
  abortAfter(network, "PUT", controller);

  const writing = register(connect(network), "/web/1", "here", { ttl: 3_600, signal: controller.signal });

  await expect(time.run(writing)).rejects.toBe("enough");
  expect(server.index).toBeGreaterThan(1);
  expect(server.files.size).toBe(0);
});

test("leaves another process's identical key alone if already aborted", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  await time.run(connect().keys.set("/web/1", "here"));

  const writing = register(connect(), "/web/1", "here", { ttl: TTL, signal: AbortSignal.abort("enough") });

  await expect(time.run(writing)).rejects.toBe("enough");
  expect([...server.files.keys()]).toEqual(["/web/1"]);
});

test.each([
  { source: "a restore", epoch: 1000, modifiedIndex: 1, value: "updated" },
  { source: "another client after a restore", epoch: 1000, modifiedIndex: 1001, value: "first" },
  { source: "another client of a new cluster", epoch: 0, modifiedIndex: 1, value: "first" },
])("the key holds $value if $source reverts an update", async ({ epoch, modifiedIndex, value }) => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const client = connect();
  const registration = await time.run(register(client, "/web/1", "first", { ttl: TTL }));
  await time.run(registration.update("updated"));

  vi.spyOn(client, "recoveryEpoch", "get").mockReturnValue(epoch);
  const expiresAtMs = time.nowMs + 60_000;
  server.files.set("/web/1", { value: "first", createdIndex: 1, modifiedIndex, expiresAtMs });
  await time.run(time.delay(20_000));

  expect(server.files.get("/web/1")?.value).toBe(value);
  expect(registration.signal.aborted).toBe(value !== "updated");
});
