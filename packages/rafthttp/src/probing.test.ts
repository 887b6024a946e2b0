import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { createDispatcher } from "./dispatcher.ts";
import { WarningLimiter } from "./log.ts";
import {
  CLUSTER,
  EventLog,
  ManualClock,
  portOf,
  RecordingReceiver,
  recordingLogger,
} from "../test/support/member.ts";
import { probeResponse, Prober } from "./probing.ts";
import { UrlPicker } from "./url-picker.ts";

const PEER = parseNodeId("b");
const INTERVAL_MS = 4_000;

test("probes every 4 s and does not warn about a healthy peer", async () => {
  await using probe = await setUp((_, response) => response.end(probeResponse(probe.clock.unixMs())));

  for (let i = 1; i <= 3; i++) {
    await probe.events.until(/^debug probed peer/, i);
    probe.clock.advance(INTERVAL_MS);
  }

  expect(probe.events.count(/^warn/)).toBe(0);
});

test("measures clock skew immediately at start", async () => {
  await using probe = await setUp((_, response) =>
    response.end(probeResponse(probe.clock.unixMs() + 80_000)),
  );

  await probe.events.until(/^probed b in 0 ms, ahead by 80000 ms$/);
});

test("warns about clock skew above 1 s", async () => {
  await using probe = await setUp((_, response) => response.end(probeResponse(probe.clock.unixMs() - 1_001)));

  probe.clock.advance(INTERVAL_MS);

  await probe.events.until(/^warn clock difference to peer is too high .*"differenceMs":-1001/);
});

test("does not mistake a slow response for clock skew", async () => {
  await using probe = await setUp((_, response) => {
    probe.clock.advance(3_000); // the timestamp is off by half the round trip
    response.end(probeResponse(probe.clock.unixMs()));
  });

  await probe.events.until(/^debug probed peer/);

  expect(probe.events.count(/^warn/)).toBe(0);
});

test("reports the round-trip time and clock skew to the stats", async () => {
  await using probe = await setUp((_, response) => {
    const answer = probeResponse(probe.clock.unixMs() + 500);
    probe.clock.advance(40);
    response.end(answer);
  });

  probe.clock.advance(INTERVAL_MS);

  // The prober assumes that the timestamp was taken halfway through the round trip.
  await probe.events.until(/^probed b in 40 ms, ahead by 480 ms$/);
});

test("parses the nanosecond timestamps of etcd 2.3.8", async () => {
  await using probe = await setUp((_, response) =>
    response.end('{"OK":true,"Now":"2026-11-22T11:24:38.916568928Z"}\n'),
  );

  probe.clock.advance(INTERVAL_MS);

  await probe.events.until(/^warn clock difference/);
});

test("does not warn about a peer without the probing route", async () => {
  await using probe = await setUp((_, response) => {
    response.statusCode = 404;
    response.end("404 page not found\n");
  });

  for (let i = 1; i <= 2; i++) {
    await probe.events.until(/^debug probed peer/, i);
    probe.clock.advance(INTERVAL_MS);
  }

  expect(probe.events.count(/^warn/)).toBe(0);
});

test.each(["", "{}", '{"OK":false,"Now":"x"}', '{"OK":true,"Now":"yesterday"}', "x".repeat(5_000)])(
  "warns once a minute about a peer that responds with %j",
  async (body) => {
    await using probe = await setUp((_, response) => response.end(body));

    for (let i = 1; i <= 15; i++) {
      await probe.events.until(/^debug probed peer/, i); // or the next probe would abort it
      probe.clock.advance(INTERVAL_MS);
    }

    // The sixteenth probe comes one minute after the first one.
    await probe.events.until(/^warn peer is unhealthy .*"suppressedCount":14/);
    expect(probe.events.count(/^warn peer is unhealthy/)).toBe(2);
    expect(probe.events.count(/^warn .*no response within/)).toBe(0);
  },
);

test("aborts a hung probe when the next one is due", async () => {
  await using probe = await setUp(() => {});

  probe.clock.advance(INTERVAL_MS);
  await probe.events.until(/^probe received/);
  probe.clock.advance(INTERVAL_MS);

  await probe.events.until(/^warn peer is unhealthy .*no response within 4000 ms/);
  await probe.events.until(/^probe received/, 2);
});

async function setUp(
  listener: RequestListener,
): Promise<AsyncDisposable & { readonly clock: ManualClock; readonly events: EventLog }> {
  const events = new EventLog();
  const clock = new ManualClock(events);
  const receiver = new RecordingReceiver(events);
  const logger = recordingLogger(events);
  const dispatcher = createDispatcher({ dialTimeoutMs: 1_000, tls: null });
  const server = createServer((request, response) => {
    expect(`${request.method} ${request.url}`).toBe("GET /raft/probing");
    events.add("probe received");
    listener(request, response);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const prober = new Prober(
    {
      id: parseNodeId("a"),
      clusterId: CLUSTER,
      versions: { server: "2.3.8", minCluster: "2.2.0" },
      isAmongEtcd3: false,
      featureLevel: () => 0,
      receiver,
      stats: receiver,
      clock,
      logger,
      dispatcher,
      headers: {},
    },
    {
      id: PEER,
      picker: new UrlPicker([`http://127.0.0.1:${portOf(server)}`]),
      warnings: new WarningLimiter(logger, clock),
    },
  );
  prober.start();
  return {
    clock,
    events,
    async [Symbol.asyncDispose]() {
      prober.stop();
      await dispatcher.destroy();
      server.closeAllConnections();
      server.close();
      await once(server, "close");
      expect(clock.timerCount).toBe(0);
    },
  };
}
