import { expect, test } from "vitest";
import { certificateClaimOf, NEEDS_FLAG, type Api, type CertificateRules } from "./certificate-user.ts";

const SETTINGS = {
  own: { isExplicit: true, replacesEtcd3: false, enablesV2: false },
  implied: { isExplicit: false, replacesEtcd3: true, enablesV2: false },
  "implied with v2": { isExplicit: false, replacesEtcd3: true, enablesV2: true },
  explicit: { isExplicit: true, replacesEtcd3: true, enablesV2: false },
} satisfies Record<string, CertificateRules>;

const RECORDS = { none: null, v3: { hadV2Users: false }, v2: { hadV2Users: true } };

const APIS: Readonly<Record<string, readonly [Api, string]>> = {
  grpc: ["grpc", "/etcdserverpb.KV/Range"],
  json: ["v3-json", "/v3/kv/range"],
  v2: ["http", "/v2/keys/a"],
  kv: ["http", "/kv/raw/v2/a"],
};

const CROSS_ORIGIN: readonly Record<string, string>[] = [
  { host: "kv", origin: "https://other.example" },
  { host: "kv", origin: "http://kv" },
  { origin: "null" },
  { "sec-fetch-site": "cross-site" },
  { "sec-fetch-site": "same-site" },
];

interface Sender {
  readonly remote?: object;
  readonly headers?: Readonly<Record<string, string>>;
}

function claimOf(
  name: string,
  settings: keyof typeof SETTINGS,
  record: keyof typeof RECORDS,
  sender: Sender = {},
) {
  const { remote = { commonName: "app" }, headers = {} } = sender;
  const [api, path] = APIS[name]!;
  const request = {
    path,
    isSecure: true,
    remote: { address: "", ...remote },
    header: (key: string) => headers[key],
  };
  return certificateClaimOf(request, api, SETTINGS[settings], RECORDS[record]);
}

test.each([
  ["own", "none", "grpc json v2 kv", "", ""],
  ["own", "v2", "grpc json v2 kv", "", ""],
  ["explicit", "v3", "grpc json v2 kv", "grpc", "grpc"],
  ["implied", "none", "grpc", "grpc", "grpc"],
  ["implied", "v3", "grpc", "grpc", "grpc"],
  ["implied", "v2", "grpc", "grpc", "grpc"],
  ["implied with v2", "none", "grpc v2", "grpc v2", "grpc"],
  ["implied with v2", "v3", "grpc", "grpc", "grpc"],
  ["implied with v2", "v2", "grpc v2", "grpc v2", "grpc"],
] as const)(
  "with %s settings and the record %s, a client logs in to [%s], a server to [%s] and a proxy to [%s]",
  (settings, record, client, server, proxy) => {
    const logins = (sender: Sender): string =>
      Object.keys(APIS)
        .filter((api) => {
          const claim = claimOf(api, settings, record, sender);
          return claim?.name === "app" && claim.ignoredBecause === null;
        })
        .join(" ");
    expect(logins({})).toBe(client);
    expect(logins({ remote: { commonName: "app", isServer: true } })).toBe(server);
    expect(logins({ remote: { lastCommonName: "app" } })).toBe(server);
    expect(logins({ headers: { "x-forwarded-for": "10.0.0.1" } })).toBe(proxy);
    expect(logins({ headers: { host: "kv", origin: "https://kv" } })).toBe(client);
    for (const site of ["same-origin", "none"])
      expect(logins({ headers: { "sec-fetch-site": site } })).toBe(client);
    for (const headers of CROSS_ORIGIN)
      for (const remote of [
        { commonName: "app" },
        { commonName: "app", isServer: true },
        { lastCommonName: "app" },
      ])
        expect(logins({ headers, remote })).toBe("");
    for (const api of Object.keys(APIS))
      expect(claimOf(api, settings, record, { remote: {} })?.name ?? "").toBe("");
  },
);

test.each([
  ["own", []],
  ["implied with v2", ["grpc"]],
] as const)("with %s settings, a CN that is no user is denied in %j", (settings, apis) => {
  expect(Object.keys(APIS).filter((api) => claimOf(api, settings, "v2")?.isBinding)).toEqual(apis);
});

test("a call from etcd's JSON gateway does not run as the gateway", () => {
  const claim = claimOf("grpc", "implied", "none", { headers: { "grpcgateway-accept": "*/*" } });
  expect(claim?.ignoredBecause).toBe(NEEDS_FLAG);
});
