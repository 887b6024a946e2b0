import { createPrivateKey, X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

const DAY_MS = 86_400_000;
const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";

let dir: string;

beforeEach(() => void (dir = fs.mkdtempSync(join(tmpdir(), "kvctl pki-"))));
afterEach(() => {
  vi.useRealTimers();
  fs.rmSync(dir, { recursive: true });
});

const init = (line: string) =>
  kvctl(["cluster", "init", ...(line.includes("--dir=") ? [] : ["--dir", dir]), ...line.split(" ")]);
const issue = (line: string) => kvctl(["tls", "issue", "--dir", dir, ...line.split(" ")]);
const read = (file: string): string => fs.readFileSync(join(dir, file), "utf8");
const certificate = (file: string) => new X509Certificate(read(file));
const levels = (name: string) => read(`${name}/kvd.yaml`).match(/^[\w-]*feature-level: .*/gm);
const isSignedBy = (file: string, ca: string) => certificate(file).verify(certificate(ca).publicKey);
const issuers = (file: string) => ["a/ca.crt", "a/client-ca.crt"].filter((ca) => isSignedBy(file, ca));

/** Returns the contents of all files, and null for each directory. */
function contents(): Record<string, string | null> {
  const names = fs.readdirSync(dir, { recursive: true, encoding: "utf8" });
  return Object.fromEntries(
    names.map((name) => [name, fs.statSync(join(dir, name)).isFile() ? read(name) : null]),
  );
}

function changedSince(before: ReturnType<typeof contents>): string[] {
  const after = contents();
  return Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .toSorted();
}

describe("cluster init", () => {
  test.each(["a=10.0.0.1", "--level 2 a=10.0.0.1", "--level=1 a=10.0.0.1"])(
    "%s leaves the level of initial and later members to kvd",
    async (line) => {
      await init(line);
      expect(await issue("b=10.0.0.2")).toMatchObject({ exitCode: 0, stderr: "" });
      expect([levels("a"), levels("b")]).toEqual([null, null]);
    },
  );

  test("ignores the level that an earlier release has stored", async () => {
    await init("a=10.0.0.1");
    fs.writeFileSync(
      join(dir, "cluster.json"),
      JSON.stringify({ ...JSON.parse(read("cluster.json")), level: 1 }),
    );
    await issue("b=10.0.0.2");
    expect(levels("b")).toBeNull();
  });

  test("signs members and clients with separate CAs, whose keys stay out of the members' folders", async () => {
    expect(await init("a=10.0.0.1 b=B.example.com,[FD00:0::2]")).toMatchObject({ exitCode: 0, stderr: "" });

    expect(fs.readdirSync(join(dir, "a")).join(" ")).toBe(
      "ca.crt client-ca.crt kvd.yaml member.crt member.key",
    );
    expect([issuers("b/member.crt"), issuers("admin.crt")]).toEqual([["a/ca.crt"], ["a/client-ca.crt"]]);
    expect(certificate("b/member.crt")).toMatchObject({
      ca: false,
      keyUsage: [SERVER_AUTH, CLIENT_AUTH],
      subjectAltName: "DNS:b.example.com, IP Address:FD00:0:0:0:0:0:0:2",
    });
    expect(certificate("admin.crt")).toMatchObject({ subject: "CN=root", keyUsage: [CLIENT_AUTH] });
    const keys = Object.keys(contents()).filter((name) => name.endsWith(".key"));
    expect(keys.map((name) => fs.statSync(join(dir, name)).mode & 0o777)).toEqual(Array(5).fill(0o600));
    expect(read("admin.env")).toContain(`export ETCDCTL_KEY_FILE='${dir}/admin.key'\n`);
  });

  test("accepts flags after the members, and listens on all addresses for a DNS name", async () => {
    await init("a=::1 --client-port 3379 b=b.example.com --peer-port=3380 --data-dir /srv/kvd");

    expect(read("a/kvd.yaml")).toContain("listen-client-urls: https://[::1]:3379\n");
    expect(read("b/kvd.yaml")).toContain("listen-peer-urls: https://0.0.0.0:3380\n");
    expect(read("b/kvd.yaml")).toContain('data-dir: "/srv/kvd"\n');
    expect(read("admin.env")).toContain("='https://[::1]:3379,https://b.example.com:3379'\n");
  });

  test.each([
    ["a", "needs a host"],
    ["a=", "invalid host"],
    ["a=https://h", "invalid host"],
    ["a=h:2380", "invalid host"],
    ["a=10.0.0.256", "invalid host"],
    ["a=0.0.0.0", "invalid host"],
    ["../a=h", "invalid name"],
    ["CA=h", "reserved"],
    ["admin.env=h", "reserved"],
    ["a=h A=i", "given twice"],
    ["a=h b=H", "two members have the host h"],
    ["a=h --peer-port 2379", "must differ"],
    ["a=h --client-port 65536", "between 1 and 65535"],
    ["a=h --days 0", "between 1 and 3650"],
    ["a=h --dir=", "--dir is required"],
  ])("rejects %s", async (line, message) => {
    expect(await init(line)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(message) });
    expect(contents()).toEqual({});
  });

  test("leaves the directory unchanged if its last file already exists", async () => {
    fs.mkdirSync(join(dir, "b"));
    fs.writeFileSync(join(dir, "b/kvd.yaml"), "name: b\n");

    expect((await init("a=h b=i")).stderr).toContain("b/kvd.yaml: file already exists");
    expect(contents()).toEqual({ b: null, "b/kvd.yaml": "name: b\n" });
  });
});

describe("tls issue", () => {
  beforeEach(async () => void (await init("--peer-port 3380 a=10.0.0.1,fd00::1,a.example.com")));

  test("adds a member with the cluster's list, token and ports", async () => {
    await issue("d=10.0.0.4");

    const shared = (name: string) => read(`${name}/kvd.yaml`).replaceAll(/^(name|.*-urls):.*/gm, "");
    expect(shared("d")).toBe(shared("a"));
    expect(read("d/kvd.yaml")).toContain("initial-advertise-peer-urls: https://10.0.0.4:3380\n");
    expect(isSignedBy("d/member.crt", "d/ca.crt")).toBe(true);
  });

  test("warns if a new member lacks settings that were added to the others", async () => {
    expect((await issue("d=10.0.0.4")).stderr).not.toContain("lacks");
    fs.appendFileSync(
      join(dir, "a/kvd.yaml"),
      "feature-level: 1\ninitial-feature-level: 3\naudit-log: audit.log\n# debug: true\nclient-cert-user: true\n",
    );

    expect(await issue("e=10.0.0.5")).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining(
        "lacks settings that other members have: audit-log, client-cert-user\n",
      ),
    });
  });

  test("adds a client whose CN is its name", async () => {
    await issue("--client web --days 2");

    expect(certificate("web.crt").subject).toBe("CN=web");
    expect(isSignedBy("web.crt", "client-ca.crt")).toBe(true);
    expect(Math.round((Date.parse(certificate("web.crt").validTo) - Date.now()) / DAY_MS)).toBe(2);
  });

  test("renews only the key pairs, and keeps their subjects and SANs", async () => {
    const before = contents();
    const { subjectAltName } = certificate("a/member.crt");

    await issue("--renew a=lb.example.com");
    await issue("--renew --client admin");

    expect(changedSince(before)).toEqual(["a/member.crt", "a/member.key", "admin.crt", "admin.key"]);
    expect(certificate("a/member.crt").subjectAltName).toBe(`${subjectAltName}, DNS:lb.example.com`);
    expect(certificate("a/member.crt").checkPrivateKey(createPrivateKey(read("a/member.key")))).toBe(true);
    expect(fs.statSync(join(dir, "a/member.key")).mode & 0o777).toBe(0o600);
    expect(certificate("admin.crt").subject).toBe("CN=root");
  });

  test.each([
    ["d=h a=10.0.0.1", "add --renew"],
    ["--client admin", "add --renew"],
    ["--renew a b", "b/member.crt: no such file"],
    ["--renew --client client-ca", "reserved"],
    ["--client web=h", "cannot have a host"],
    ["d", "needs a host"],
    ["d=10.0.0.1", "conflicts with a="],
  ])("rejects %s and changes nothing", async (line, message) => {
    const before = contents();
    expect(await issue(line)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(message) });
    expect(changedSince(before)).toEqual([]);
  });

  test("selects the CA in a bundle by its key", async () => {
    const ca = read("ca.crt");
    fs.writeFileSync(join(dir, "ca.crt"), read("client-ca.crt"));
    expect((await issue("--renew a")).stderr).toContain("no CA certificate matches the key");

    fs.appendFileSync(join(dir, "ca.crt"), ca);
    expect((await issue("--renew a")).exitCode).toBe(0);
    expect(certificate("a/member.crt").checkIssued(new X509Certificate(ca))).toBe(true);
  });

  test("issues no certificate that outlives its CA", async () => {
    const { validTo } = certificate("ca.crt");
    vi.setSystemTime(Date.parse(validTo) - DAY_MS);
    await issue("--renew a");
    expect(certificate("a/member.crt").validTo).toBe(validTo);

    vi.setSystemTime(Date.parse(validTo));
    expect((await issue("--renew a")).stderr).toContain("the CA expired");
  });
});
