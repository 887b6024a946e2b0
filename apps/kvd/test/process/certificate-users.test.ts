// Tests --client-cert-user over real mTLS connections. The audit log on stdout shows who each request ran as.

import { readFileSync } from "node:fs";
import { Agent, request } from "undici";
import { expect, onTestFinished, test } from "vitest";
import { makeCa, makeCertificate, type CertificateFiles } from "../../../../testing/harness/certificates.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";

const CLIENT_ONLY = ["extendedKeyUsage=clientAuth"];

test.runIf(isInstalled("openssl", ["version"])).each(["kv", "node"])(
  "the %s engine authenticates a client's certificate, but not a member's, a proxy's or a cross-site request",
  { timeout: 120_000 },
  async (engine) => {
    await using member = await newMember("a");
    await using proxy = await newMember("proxy");
    const url = member.clientUrl.replace("http", "https");
    const ca = makeCa(member.dir, "ca");
    const issue = (name: string, subject: string, extensions?: readonly string[]) =>
      makeCertificate(member.dir, name, {
        ca,
        host: new URL(url).hostname,
        subject,
        ...(extensions && { extensions }),
      });
    const [own, root, web] = [
      issue("a", "root"),
      issue("root", "root", CLIENT_ONLY),
      issue("web", "web", CLIENT_ONLY),
    ];
    await member.start([
      ...initialCluster([member]),
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--cert-file=${own.cert}`,
      `--key-file=${own.key}`,
      `--trusted-ca-file=${ca.cert}`,
      "--client-cert-auth",
      "--client-cert-user",
      `--http-engine=${engine}`,
      "--audit-log=-",
    ]);
    await member.process.logged(/set the initial cluster version/);
    const clientOf = ({ cert, key }: CertificateFiles, origin = url) => {
      const connect = { ca: readFileSync(ca.cert), cert: readFileSync(cert), key: readFileSync(key) };
      const dispatcher = new Agent({ connect, connections: 1 });
      onTestFinished(() => dispatcher.destroy());
      return async (line: string, headers: Record<string, string> = {}, json?: object): Promise<number> => {
        const [method = "", path = ""] = line.split(" ");
        const body = json === undefined ? null : JSON.stringify(json);
        const response = await request(origin + path, { method, headers, body, dispatcher });
        if (path.startsWith("/kv/watch")) response.body.on("error", () => undefined).destroy();
        else await response.body.dump();
        return response.statusCode;
      };
    };
    const [asRoot, asWeb] = [clientOf(root), clientOf(web)];
    await asRoot("PUT /v2/keys/private");
    expect(await asWeb("GET /v2/keys/private")).toBe(200); // enters the GET fast path
    await asRoot("PUT /v2/auth/roles/guest", {}, { role: "guest" });
    await asRoot(
      "PUT /v2/auth/roles/web",
      {},
      { role: "web", permissions: { kv: { read: ["/web"], write: ["/web"] } } },
    );
    for (const user of ["root", "web"])
      await asRoot(`PUT /v2/auth/users/${user}`, {}, { user, password: "secret", roles: [user] });
    expect(await asRoot("PUT /v2/auth/enable")).toBe(200);

    expect(await asWeb("GET /v2/keys/private")).toBe(401);
    expect(await asWeb("PUT /v2/keys/web")).toBe(201);
    for (const path of ["/v2/keys/", "/kv/list/", "/ui/api/names/", "/kv/watch?key=/"])
      expect([await asWeb(`GET ${path}web`), await asWeb(`GET ${path}private`)], path).toEqual([200, 401]);
    const USERS = "GET /v2/auth/users";
    for (const headers of [
      {},
      { "sec-fetch-site": "same-origin" },
      { "sec-fetch-site": "none" },
      { origin: url },
    ])
      expect(await asRoot(USERS, headers)).toBe(200);
    for (const headers of [
      { authorization: `Basic ${btoa("web:secret")}` },
      { authorization: `Basic ${btoa("root:wrong")}` },
      { "sec-fetch-site": "cross-site" },
      { "sec-fetch-site": "same-site" },
      { origin: "https://other.example" },
      { "x-forwarded-for": "" },
      { via: "1.1 proxy" },
    ])
      expect(await asRoot(USERS, headers), JSON.stringify(headers)).toBe(401);
    for (const files of [own, issue("any", "root", []), issue("path", String.raw`a\/..\/root`, CLIENT_ONLY)])
      expect(await clientOf(files)(USERS), files.cert).toBe(401);

    const proxyFlags = [
      "--proxy=on",
      ...initialCluster([member]),
      `--peer-trusted-ca-file=${ca.cert}`,
      `--peer-cert-file=${root.cert}`,
      `--peer-key-file=${root.key}`,
    ];
    await proxy.spawn([...proxyFlags, "--audit-log=-"]).exit();
    expect(proxy.process.log).toContain("--audit-log cannot be used in proxy mode");
    await proxy.spawn(proxyFlags).logged(/listening for client requests/);
    const proxied = clientOf(web, proxy.clientUrl);
    expect(await proxied("DELETE /v2/keys/web")).toBe(401);
    expect(await proxied("DELETE /v2/keys/web", { authorization: `Basic ${btoa("web:secret")}` })).toBe(200);

    await member.process.kill("SIGTERM");
    const records = member.process.output
      .trimEnd()
      .split("\n")
      .map((line): unknown => JSON.parse(line));
    expect(records).toContainEqual(expect.objectContaining({ user: "web", keys: ["/web"], status: 201 }));
    expect(records).toContainEqual(
      expect.objectContaining({ operation: "GET /ui/api/names/private", outcome: "denied" }),
    );
    expect(records.slice(-2)).toMatchObject([
      { user: null, certificate: "root", outcome: "denied" },
      { user: "web", deletes: ["/web"], outcome: "ok", forwardedFor: expect.any(String) },
    ]);
    expect(member.process.log).toContain("code=client-cert-user-ignored");
  },
);
