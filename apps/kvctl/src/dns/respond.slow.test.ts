import { decode, encode } from "dns-packet";
import type { Answer, DecodedPacket, Packet, RecordType } from "dns-packet";
import { afterEach, expect, test, vi } from "vitest";
import { respond } from "./respond.ts";
import { Zone } from "./zone.ts";

afterEach(() => void vi.useRealTimers());

function zoneOf(keys: Readonly<Record<string, string>>, warnings: string[] = []): Zone {
  const zone = new Zone({
    domain: "kv.internal",
    ttl: 5,
    addresses: ["10.0.0.53"],
    warn: (key) => warnings.push(key),
  });
  for (const [key, value] of Object.entries(keys)) zone.update(key, value);
  zone.isLoaded = true;
  return zone;
}

function instances(count: number): [string, string][] {
  return Array.from({ length: count }, (_, n) => [`/web/${n}`, `10.0.${n >> 8}.${n & 255}:80`]);
}

function edns(udpPayloadSize: number, ednsVersion = 0): Packet {
  const unused = { extendedRcode: 0, flags: 0, flag_do: false, options: [] };
  return { additionals: [{ type: "OPT", name: ".", udpPayloadSize, ednsVersion, ...unused }] };
}

/** Queries a name below the domain, or an absolute one that ends with a dot. */
function query(
  zone: Zone,
  name: string,
  type: RecordType,
  extra: Packet = {},
  transport: "udp" | "tcp" = "udp",
): DecodedPacket & { readonly bytes: number } {
  const questions = [{ name: name.endsWith(".") ? name : `${name}.kv.internal`, type }];
  const response = respond(zone, encode({ id: 7, questions, ...extra }), transport);
  if (response === null) throw new Error("the query was dropped");
  return { ...decode(response), bytes: response.length };
}

function textOf(record: Answer): string {
  if (record.type === "SRV") return `${record.data.target}:${record.data.port}`;
  return record.type === "A" || record.type === "AAAA" ? record.data : record.type;
}

function resolve(zone: Zone, name: string, type: RecordType = "A"): string {
  return (query(zone, name, type).answers ?? []).map(textOf).toSorted().join(" ");
}

test("serves A, AAAA and SRV records without duplicates, and resolves the SRV targets", () => {
  const zone = zoneOf({
    "/web/a": "10.0.0.1:80",
    "/web/b": "10.0.0.1:81\n",
    "/web/c": "10.0.0.1:81",
    "/prod/api/a": "[fd00::10.0.0.1]:443",
  });
  const v6 = "fd00000000000000000000000a000001.addr";

  expect(resolve(zone, "web")).toBe("10.0.0.1");
  expect(resolve(zone, "web", "SRV")).toBe("0a000001.addr.kv.internal:80 0a000001.addr.kv.internal:81");
  expect(query(zone, "_web._tcp", "SRV").additionals).toMatchObject([
    { name: "0a000001.addr.kv.internal", data: "10.0.0.1", ttl: 5 },
  ]);
  expect(resolve(zone, "0a000001.addr")).toBe("10.0.0.1");
  expect(resolve(zone, "api.prod", "AAAA")).toBe("fd00::a00:1");
  expect(resolve(zone, "_api._tcp.prod", "SRV")).toBe(`${v6}.kv.internal:443`);
  expect(resolve(zone, v6, "AAAA")).toBe("fd00::a00:1");
});

test("the NS record names this server, with its address as glue", () => {
  const zone = zoneOf({});

  expect(query(zone, "kv.internal.", "NS")).toMatchObject({
    flag_aa: true,
    answers: [{ type: "NS", name: "kv.internal", data: "0a000035.addr.kv.internal" }],
    additionals: [{ name: "0a000035.addr.kv.internal", data: "10.0.0.53" }],
  });
  expect(resolve(zone, "0a000035.addr")).toBe("10.0.0.53");
});

test("warns once about each key that it cannot fully publish", () => {
  const keys = {
    "/web/name": "db.example.com:5432",
    "/web/json": "{}",
    "/web/octet": "10.0.0.256:80",
    "/web/zone": "[fe80::1%eth0]:80",
    "/web/label": "a..b:80",
    "/top": "10.0.0.1:80",
    "/a.b/c": "10.0.0.1:80",
    "/0a000001/../c": "10.0.0.1:80",
    "/addr/0a000001/c": "10.0.0.2:80",
    [`/${"x".repeat(64)}/c`]: "10.0.0.1:80",
  };
  const warnings: string[] = [];
  const zone = zoneOf(keys, warnings);
  for (const [key, value] of Object.entries(keys)) zone.update(key, value);

  expect(warnings).toStrictEqual(Object.keys(keys));
  expect([resolve(zone, "web", "SRV"), resolve(zone, "web")]).toStrictEqual(["db.example.com:5432", ""]);
});

test("returns NXDOMAIN only for a name without descendants, and an SOA with every negative answer", () => {
  const zone = zoneOf({ "/prod/api/a": "10.0.0.1:80" });
  const negative = {
    answers: [],
    flag_aa: true,
    authorities: [{ type: "SOA", ttl: 5, data: { minimum: 5 } }],
  };
  const names = ["api.prod", "prod", "_tcp.prod", "_api._tcp.prod"];

  for (const name of [...names, "addr", "0a000001.addr", "kv.internal."])
    expect(query(zone, name, "AAAA")).toMatchObject({ rcode: "NOERROR", ...negative });
  zone.update("/prod/api/a", "no longer an address");
  for (const name of names) expect(query(zone, name, "A")).toMatchObject({ rcode: "NXDOMAIN", ...negative });
});

test("rejects other domains, transfers, updates and EDNS versions, and fails before the first read", () => {
  const zone = zoneOf({ "/web/a": "10.0.0.1:80" });

  expect(query(zone, "web.notkv.internal.", "A")).toMatchObject({ rcode: "REFUSED", flag_ra: false });
  expect(query(zone, "kv.internal.", "AXFR")).toMatchObject({ rcode: "REFUSED" });
  expect(query(zone, "web", "A", { flags: 5 << 11 })).toMatchObject({ rcode: "NOTIMP" });
  expect(query(zone, "web", "A", edns(512, 1))).toMatchObject({
    answers: [],
    additionals: [{ extendedRcode: 1 }],
  });
  zone.isLoaded = false;
  expect(query(zone, "web", "A")).toMatchObject({ rcode: "SERVFAIL" });
});

test.each([
  ["api!prod.kv.internal", "NXDOMAIN"],
  ["api.prod!kv.internal", "REFUSED"],
  ["api.prod.kv!internal", "REFUSED"],
])("does not split a label at a dot, marked by ! in %s", (name, rcode) => {
  const packet = encode({ questions: [{ name, type: "A" }] });
  packet.write(".", packet.indexOf("!"));

  const response = respond(zoneOf({ "/prod/api/a": "10.0.0.1:80" }), packet, "udp");

  expect(response && decode(response)).toMatchObject({ rcode, answers: [] });
});

test("ignores case, and echoes the question", () => {
  const name = "wEb.Kv.INTERNAL";
  const response = query(zoneOf({ "/WeB/a": "10.0.0.1:80" }), `${name}.`, "A");

  expect(response).toMatchObject({ id: 7, questions: [{ name }], answers: [{ name, data: "10.0.0.1" }] });
});

test("drops additional records first, and shuffles a complete answer", () => {
  const zone = zoneOf(Object.fromEntries(instances(100)));
  const [first, second] = [1, 2].map(() => query(zone, "web", "SRV", edns(8_192)));

  expect(first).toMatchObject({ flag_tc: false, answers: { length: 100 }, additionals: [{ type: "OPT" }] });
  expect(first?.answers).not.toStrictEqual(second?.answers);
  expect(new Set(first?.answers?.map(textOf)).size).toBe(100);
  expect(query(zone, "web", "SRV", {}, "tcp").additionals).toHaveLength(100);
});

test.each([
  [512, {}, "udp"],
  [512, edns(1), "udp"],
  [1_232, edns(1_232), "udp"],
  [8_192, edns(65_000), "udp"],
  [65_535, {}, "tcp"],
] as const)("truncates to %i bytes, with a subset that all servers agree on", (limit, extra, transport) => {
  const all = instances(Math.ceil(limit / 40));
  const [first, second] = [all, all.toReversed()].map((keys) =>
    query(zoneOf(Object.fromEntries(keys)), "web", "SRV", extra, transport),
  );

  expect(first).toStrictEqual({ ...second, flag_tc: transport === "udp" });
  expect(first?.bytes).toBeLessThanOrEqual(limit);
  expect(first?.bytes).toBeGreaterThan(limit - 45);
});

test("keeps a service's last instance for ten seconds after a reconnection", () => {
  vi.useFakeTimers();
  const keys = ["/gone/a", "/back/a", "/moved/a", "/two/a"];
  const zone = zoneOf({
    ...Object.fromEntries(keys.map((key) => [key, "10.0.0.1:80"])),
    "/two/b": "10.0.0.2:80",
  });
  const all = (): string[] => ["gone", "back", "moved", "two"].map((name) => resolve(zone, name));
  zone.setConnected(false);
  vi.advanceTimersByTime(3_600_000);
  zone.setConnected(true);

  for (const key of keys) zone.update(key, null);
  zone.update("/back/a", "10.0.0.1:80");
  zone.update("/moved/b", "10.0.0.2:80");
  vi.advanceTimersByTime(9_999);
  expect(all()).toStrictEqual(["10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.2"]);
  vi.advanceTimersByTime(1);
  zone.update("/two/b", null);
  expect(all()).toStrictEqual(["", "10.0.0.1", "10.0.0.2", ""]);
});

test("drops responses and truncated queries, and survives a change of any byte", () => {
  const zone = zoneOf({ "/web/a": "10.0.0.1:80" });
  const fields: Packet = { questions: [{ name: "web.kv.internal", type: "SRV" }], ...edns(1_232) };
  const packet = encode(fields);

  expect(respond(zone, encode({ ...fields, type: "response" }), "udp")).toBeNull();
  for (let at = 0; at < packet.length; at++) {
    expect(respond(zone, packet.subarray(0, at), "udp")).toBeNull();
    for (const byte of [0, 1, 12, 46, 64, 0xc0, 0xff]) {
      const response = respond(zone, Buffer.from(packet).fill(byte, at, at + 1), "udp");
      expect(response === null || decode(response).type === "response").toBe(true);
    }
  }
});
