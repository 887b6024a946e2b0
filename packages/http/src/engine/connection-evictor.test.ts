import { Server, Socket } from "node:net";
import { Server as TlsServer } from "node:tls";
import { expect, test } from "vitest";
import { resetConnectionUser, setVerifiedUser } from "../runtime/client-identity.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { ConnectionEvictor } from "./connection-evictor.ts";

/** At most as many as one sample, so that no choice is random. */
const MAX = 200;

/** Opens connections in memory. `sender` is a user, or a connection's state before it has one. */
function setUp() {
  const evictor = new ConnectionEvictor(MAX, silentLogger);
  const server = new Server();
  evictor.add(server);
  let usedAtMs = 0;
  return (count: number, sender: string, network: number, hosts: number): Socket[] =>
    Array.from({ length: count }, (_, i) => {
      const socket = Object.defineProperty(new Socket(), "remoteAddress", {
        value: `10.0.${network}.${i % hosts}`,
      });
      server.emit("connection", socket);
      const isNew = sender === "silent" || sender === "queued";
      evictor.attach(socket, {
        isNew,
        activity: sender === "silent" ? "unused" : "reading",
        usedAtMs: usedAtMs++,
      });
      if (sender === "unverified") resetConnectionUser({ socket }, true);
      else if (!isNew && sender !== "guest") setVerifiedUser({ socket }, sender);
      return socket;
    });
}

const openOf = (sockets: readonly Socket[]): number => sockets.filter(({ destroyed }) => !destroyed).length;

test.each([
  { leaker: "batch", hosts: 50, bystander: "web", network: 2 },
  { leaker: "batch", hosts: 50, bystander: "guest", network: 2 },
  { leaker: "silent", hosts: 50, bystander: "web", network: 2 },
  { leaker: "silent", hosts: 50, bystander: "guest", network: 2 },
  { leaker: "queued", hosts: 50, bystander: "web", network: 2 },
  { leaker: "unverified", hosts: 50, bystander: "web", network: 2 },
  { leaker: "batch", hosts: 1, bystander: "web", network: 1 },
  { leaker: "guest", hosts: 1, bystander: "web", network: 1 },
  { leaker: "batch", hosts: 1, bystander: "batch", network: 2 },
])(
  "a leak as $leaker from $hosts hosts spares $bystander in network $network",
  ({ leaker, hosts, bystander, network }) => {
    const open = setUp();
    const watches = open(30, bystander, network, 1);

    const leaked = open(2 * MAX, leaker, 1, hosts);

    expect([openOf(watches), openOf(leaked)]).toEqual([30, MAX - 30]);
  },
);

test("guests on many hosts are separate clients", () => {
  const open = setUp();
  const guests = open(150, "guest", 2, 50);

  open(MAX, "batch", 1, 50);

  expect(openOf(guests)).toBe(150);
});

test("counts each connection at its listener's cost, and follows a lowered memory limit", async () => {
  const evictor = new ConnectionEvictor(MAX, silentLogger, { limitBytes: 100, plainBytes: 1, tlsBytes: 10 });
  const [plain, tls] = [new Server(), new TlsServer().removeAllListeners("connection")];
  const open = (server: Server, count: number): number[] => {
    for (let i = 0; i < count; i++) server.emit("connection", new Socket());
    return [evictor.size, evictor.capacity];
  };
  evictor.add(plain);
  expect(evictor.capacity).toBe(100);
  evictor.add(tls);

  expect(open(tls, 0)).toEqual([0, 10]);
  expect(open(plain, 120)).toEqual([100, 100]);
  expect(open(tls, 1)).toEqual([91, 91]);
  evictor.setMemoryLimit(20);

  await expect.poll(() => evictor.size).toBeLessThanOrEqual(20);
  expect(evictor.capacity).toBe(evictor.size);
});

test("at the heap limit, closes only connections that count against it", () => {
  const evictor = new ConnectionEvictor(MAX, silentLogger, {
    limitBytes: 1e9,
    plainBytes: 1,
    tlsBytes: 1,
    heapLimitBytes: 50,
  });
  const server = new Server();
  evictor.add(server);
  const open = (count: number, heapBytes: number): Socket[] =>
    Array.from({ length: count }, () => {
      const socket = new Socket();
      server.emit("connection", socket);
      evictor.charge(socket, { residentBytes: 0, heapBytes });
      return socket;
    });
  const groups = [open(30, 0), open(20, 10)];
  expect(groups.map(openOf)).toEqual([30, 5]);

  evictor.setMemoryLimit(1e9, 20);

  expect(groups.map(openOf)).toEqual([30, 2]);
});
