// The listener fails, so `dns` exits after it has built its zone, and opens no socket.

import { networkInterfaces } from "node:os";
import type { NetworkInterfaceInfo } from "node:os";
import { decode, encode } from "dns-packet";
import { expect, test, vi } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";
import { listen } from "./listener.ts";
import { respond } from "./respond.ts";

vi.mock(import("./listener.ts"), () => ({ listen: vi.fn<typeof listen>() }));
vi.mock(import("node:os"), async (original) => ({
  ...(await original()),
  networkInterfaces: vi.fn<typeof networkInterfaces>(),
}));

const lo = [
  { address: "127.0.0.1", family: "IPv4", internal: true },
  { address: "::1", family: "IPv6", internal: true, scopeid: 0 },
] as NetworkInterfaceInfo[];
const eth0 = [
  { address: "192.0.2.1", family: "IPv4", internal: false },
  { address: "2001:db8::1", family: "IPv6", internal: false, scopeid: 0 },
  { address: "fe80::1", family: "IPv6", internal: false, scopeid: 2 },
] as NetworkInterfaceInfo[];

test.each([
  ["192.0.2.9:53", ["192.0.2.9"], { lo, eth0 }],
  ["0.0.0.0:53", ["192.0.2.1"], { lo, eth0 }],
  ["[::]:53", ["192.0.2.1", "2001:db8::1"], { lo, eth0 }],
  ["0.0.0.0:53", ["127.0.0.1"], { lo }],
])("with --listen %s, the NS records lead to %j", async (address, expected, interfaces) => {
  vi.mocked(networkInterfaces).mockReturnValue(interfaces);
  const query = encode({ questions: [{ name: "kv.internal", type: "NS" }] });
  const glue: unknown[] = [];
  vi.mocked(listen).mockImplementation((zone) => {
    zone.isLoaded = true;
    const { additionals = [] } = decode(respond(zone, query, "tcp") ?? Buffer.alloc(0));
    glue.push(...additionals.map((record) => "data" in record && record.data));
    return Promise.reject(new Error("no socket"));
  });

  const { stderr } = await kvctl(["--endpoints=http://127.0.0.1:1", "dns", "/services", "--listen", address]);

  expect(stderr).toContain("no socket");
  expect(new Set(glue)).toStrictEqual(new Set(expected));
});
