// `kvd --gateway` in front of Debian's etcd 3: the recorded conversations with etcd 2.3.8, and what several gateways
// and v3 software see of each other.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { replay } from "../../../conformance/replay.mjs";
import { startEtcd, TestGateway } from "./harness/gateway.ts";
import { gatewayInside } from "./harness/gateway-inside.ts";
import { get, getJson, keys, put, request } from "./harness/keys.ts";
import { makeAuthority, makeCertificate } from "./harness/certificates.ts";
import { initialCluster, IS_PUBLISHED, newMember } from "./harness/member.ts";
import type { Member } from "./harness/member.ts";
import { isInstalled, outputOf } from "./harness/programs.ts";
import { until } from "./harness/until.ts";

const KVCTL = join(import.meta.dirname, "..", "..", "kvctl", "dist", "main.js");
const CASES = join(import.meta.dirname, "..", "..", "..", "conformance", "cases");
const hasEtcd = isInstalled("etcd", ["--version"]) && isInstalled("etcdctl", ["version"]);
/** Gone in etcd 3.6. */
const hasV2 = hasEtcd && isInstalled("etcd", ["--enable-v2=true", "--version"]);
/** Slow cases, and those that need a server of their own. */
const isFull = process.env["KV_GATEWAY"] === "full";

/** Recorded cases by what they are about. Each group has an etcd of its own: the slow ones wait most of the time. */
const GROUPS = [
  ["refresh", "ttl"],
  ["watch", "watch-history", "watch-stream"],
  [
    "cors",
    "encoding",
    "http",
    "keys-cad",
    "keys-cas",
    "keys-create",
    "keys-delete",
    "keys-dir",
    "keys-get",
    "keys-head",
    "keys-hidden",
    "keys-params",
    "keys-path",
    "keys-post",
    "keys-quorum",
    "keys-set",
    "keys-update",
    "members",
    "misc",
    "stats",
  ],
] as const;

/** Recorded cases that a gateway does not pass, with the reason. They must fail: what was closed has to leave the list. */
const GAPS: Readonly<Record<string, string>> = {
  "value-just-below-form-limit": "etcd 3 takes requests of 1.5 MiB, the case sends 10",
};

let stack: AsyncDisposableStack;
beforeEach(() => {
  stack = new AsyncDisposableStack();
});
afterEach(() => stack.disposeAsync());

async function newEtcd(size = 1, extraFlags: readonly string[] = []): Promise<readonly Member[]> {
  const members = await startEtcd(size, extraFlags);
  for (const member of members) stack.use(member);
  return members;
}

async function newGateway(etcd: readonly Member[], extraFlags: readonly string[] = []): Promise<TestGateway> {
  const endpoints = etcd.map(({ clientUrl }) => clientUrl);
  return stack.use(await TestGateway.at(endpoints, extraFlags)).start();
}

/** Adds a v3 user, `name:password`, with no more rights than a gateway needs, and turns users on. */
async function addUser(
  etcd: readonly Pick<Member, "clientUrl">[],
  user: string,
  tls: readonly string[] = [],
): Promise<void> {
  const [name = ""] = user.split(":");
  const commands = [
    "user add root:root",
    "user grant-role root root",
    "role add gateway",
    "role grant-permission gateway readwrite .kvd/ 0",
    `user add ${user}`,
    `user grant-role ${name} gateway`,
    "auth enable",
  ];
  for (const command of commands) await v3(etcd, ...tls, ...command.split(" "));
}

/** etcdctl with the v3 API. */
function v3([member]: readonly Pick<Member, "clientUrl">[], ...words: readonly string[]): Promise<string> {
  return outputOf("etcdctl", ["--endpoints", member?.clientUrl ?? "", ...words], { ETCDCTL_API: "3" });
}

describe.skipIf(!hasEtcd)("a gateway", () => {
  test("gives the recorded answers of etcd 2.3.8", { timeout: 240_000 }, async () => {
    const replays = await Promise.all(
      GROUPS.map(async (themes) => {
        const gateway = await newGateway(await newEtcd());
        return replay({
          baseUrl: gateway.clientUrl,
          files: themes.map((theme) => join(CASES, `${theme}.jsonl`)),
          skipQuirks: true,
          skipSlow: !isFull,
        });
      }),
    );
    const results = replays.flatMap((one) => one.results);
    const passed = replays.reduce((sum, one) => sum + one.passed, 0);

    const failures = results.filter(({ errors }) => errors.length > 0);
    const unexpected = failures.filter((failure) => !(failure.case.name in GAPS));
    expect(unexpected.map(({ case: { name }, errors }) => ({ name, errors }))).toStrictEqual([]);
    expect(failures.map((failure) => failure.case.name).toSorted()).toStrictEqual(
      Object.keys(GAPS).toSorted(),
    );
    expect(passed).toBeGreaterThan(300);
  });

  test.runIf(isFull)("keeps users and roles as recorded", { timeout: 240_000 }, async () => {
    const endpoints = (await newEtcd()).map(({ clientUrl }) => clientUrl);
    let caseCount = 0;
    const { results, passed } = await replay({
      files: [join(CASES, "auth.jsonl")],
      skipQuirks: true,
      // Each case begins where nothing is yet. Processes of their own would take minutes.
      freshServer: () => gatewayInside(endpoints, { prefix: `/case-${caseCount++}` }),
    });

    const failures = results.filter(({ errors }) => errors.length > 0);
    expect(failures.map(({ case: { name }, errors }) => ({ name, errors }))).toStrictEqual([]);
    expect(passed).toBeGreaterThan(50);
  });

  test("shares its keys with v3 software, and with other gateways", async () => {
    const etcd = await newEtcd();
    const [one, other] = [await newGateway(etcd), await newGateway(etcd)];
    const written = await put(one.clientUrl, "/app/port", "8080");

    expect(await v3(etcd, "get", "/app/port")).toBe("/app/port\n8080\n");
    expect(await until("the other gateway", () => get(other.clientUrl, "/app/port"))).toStrictEqual(written);

    const changed = request(
      "GET",
      `${other.clientUrl}/v2/keys/app?wait=true&recursive=true&waitIndex=${written.modifiedIndex + 1}`,
    );
    await v3(etcd, "put", "/app/host", "10.0.0.1");

    expect(await (await changed).json()).toMatchObject({
      action: "set",
      node: { key: "/app/host", value: "10.0.0.1" },
    });
  });

  test("a directory that only v3 software has filled ends with the last key in it", async () => {
    const etcd = await newEtcd();
    const gateway = await newGateway(etcd);
    await v3(etcd, "put", "/v3/only/key", "x");
    await until("the key", () => get(gateway.clientUrl, "/v3/only/key"));
    await v3(etcd, "del", "/v3/only/key");
    await until("its end", async () =>
      (await keys("GET", gateway.clientUrl, "/v3")).status === 404 ? true : null,
    );

    const later = await newGateway(etcd);

    expect((await keys("GET", later.clientUrl, "/v3")).status).toBe(404);
  });

  test("a directory goes on when v3 software has had a key of its name, and removes it", async () => {
    const etcd = await newEtcd();
    const gateway = await newGateway(etcd);
    await v3(etcd, "put", "/web/1", "a");
    await v3(etcd, "put", "/web", "about it");
    await until("the first key", () => get(gateway.clientUrl, "/web/1"));

    await put(gateway.clientUrl, "/web/2", "b");
    await v3(etcd, "del", "/web");
    await v3(etcd, "put", "/last", "c");
    await until("the last change", () => get(gateway.clientUrl, "/last"));

    expect((await get(gateway.clientUrl, "/web/1")).value).toBe("a");
    expect((await get(gateway.clientUrl, "/web/2")).value).toBe("b");
  });

  test("what one gateway has given a time to live ends when that gateway is gone", async () => {
    const etcd = await newEtcd();
    const [one, other] = [await newGateway(etcd), await newGateway(etcd)];
    await keys("PUT", one.clientUrl, "/short/file", { form: { value: "x", ttl: "1" } });
    await keys("PUT", one.clientUrl, "/directory", { form: { dir: "true", ttl: "1" } });
    const inIt = await put(one.clientUrl, "/directory/file", "x");
    await one.process.kill("SIGKILL");

    const events = await Promise.all(
      ["/short/file", "/directory"].map(async (key) => {
        const url = `${other.clientUrl}/v2/keys${key}?wait=true&waitIndex=${inIt.modifiedIndex + 1}`;
        return (await request("GET", url)).json();
      }),
    );

    expect(events).toMatchObject([
      { action: "expire", node: { key: "/short/file" } },
      { action: "expire", node: { key: "/directory" } },
    ]);
    expect(await v3(etcd, "get", "--prefix", "--keys-only", "/")).toBe("");
  });

  test("names the gateways as members, and leaves changes of members to etcd", async () => {
    const etcd = await newEtcd();
    const [one, other] = [await newGateway(etcd, ["--name=one"]), await newGateway(etcd, ["--name=other"])];
    const urls = [one.clientUrl, other.clientUrl].toSorted().join(", ");

    await until("both", async () => {
      const text = await (await request("GET", `${one.clientUrl}/v2/machines`)).text();
      return text === urls ? true : null;
    });
    const { members } = await getJson<{ members: readonly { readonly id: string }[] }>(
      `${one.clientUrl}/v2/members`,
    );
    const removal = await request("DELETE", `${one.clientUrl}/v2/members/${members[0]?.id}`);
    expect([removal.status, await removal.text()]).toStrictEqual([
      403,
      '{"message":"this is a gateway: members are changed in etcd, with its v3 API"}',
    ]);

    expect(await other.process.kill("SIGTERM")).toStrictEqual({ code: null, signal: "SIGTERM" });
    await until("one alone", async () => {
      const text = await (await request("GET", `${one.clientUrl}/v2/machines`)).text();
      return text === one.clientUrl ? true : null;
    });
  });

  test("that tell their clients the same URL, as each its own machine, are still named when one of them stops", async () => {
    const etcd = await newEtcd();
    const flags = ["--advertise-client-urls=http://localhost:2381"];
    const [one, other] = [await newGateway(etcd, flags), await newGateway(etcd, flags)];
    const machines = async (): Promise<string> =>
      (await request("GET", `${one.clientUrl}/v2/machines`)).text();
    expect(await machines()).toBe("http://localhost:2381");

    await other.process.kill("SIGTERM");
    // It has seen that the other one is gone.
    await put(one.clientUrl, "/a", "1");

    expect(await machines()).toBe("http://localhost:2381");
  });

  test("is a v3 user with a password, that goes on when its token has ended", async () => {
    const etcd = await newEtcd();
    const [member] = etcd;
    await addUser(etcd, "gw:secret");
    const file = join(member?.dir ?? "", "password");
    await writeFile(file, "secret\n");
    const gateway = await newGateway(etcd, ["--gateway-user=gw", `--gateway-password-file=${file}`]);
    const first = await put(gateway.clientUrl, "/a", "1");

    // Its tokens are in memory.
    await member?.crash();
    await member?.spawn().logged(IS_PUBLISHED);
    const second = await until("a write with a new token", () => put(gateway.clientUrl, "/a", "2"));
    expect(second.modifiedIndex).toBeGreaterThan(first.modifiedIndex);
    expect((await keys("GET", gateway.clientUrl, "/a?quorum=true")).body.node?.value).toBe("2");

    await writeFile(file, "wrong");
    const refused = stack
      .use(
        await TestGateway.at(
          [member?.clientUrl ?? ""],
          ["--gateway-user=gw", `--gateway-password-file=${file}`],
        ),
      )
      .spawn();
    expect(await refused.exit()).toStrictEqual({ code: 1, signal: null });
    expect(refused.log).toContain("etcd refuses this gateway: etcdserver: authentication failed");
    expect(refused.log).not.toContain("wrong");
  });

  test("is the v3 user that its certificate names", async () => {
    const member = stack.use(await newMember("tls", hasV2 ? ["etcd", "--enable-v2=true"] : ["etcd"]));
    const { hostname: host } = new URL(member.clientUrl);
    const authority = makeAuthority(member.dir, "authority");
    const own = makeCertificate(member.dir, "server", { authority, host });
    const client = makeCertificate(member.dir, "gw", { authority, host });
    const url = member.clientUrl.replace("http:", "https:");
    const tls = ["--cert-file", own.cert, "--key-file", own.key, "--trusted-ca-file", authority.cert];
    const listen = ["--listen-client-urls", url, "--advertise-client-urls", url, "--client-cert-auth=true"];
    await member.spawn([...initialCluster([member]), ...tls, ...listen]).logged(IS_PUBLISHED);
    const shown = ["--cacert", authority.cert, "--cert", client.cert, "--key", client.key];
    await addUser([{ clientUrl: url }], "gw:unused", shown);

    const trusted = [`--gateway-trusted-ca-file=${authority.cert}`];
    const certificate = [`--gateway-cert-file=${client.cert}`, `--gateway-key-file=${client.key}`];
    const gateway = stack.use(await TestGateway.at([url], [...trusted, ...certificate]));
    await gateway.start();
    await put(gateway.clientUrl, "/a", "1");
    expect((await get(gateway.clientUrl, "/a")).value).toBe("1");
    // The alert for members, too, looks at this.
    expect(await (await fetch(`${gateway.clientUrl}/metrics`)).text()).toMatch(
      /^kv_certificate_expiry_timestamp_seconds\{kind="gateway"\} [1-9]/m,
    );

    // Refused when the connection stands already: it must end all the same.
    const unknown = stack.use(await TestGateway.at([url], trusted)).spawn();
    await unknown.logged(/no endpoint of etcd can be used.* alert /);

    if (!hasV2) return;
    // It shows the same certificate where it only passes requests on.
    const files = ["--ca-file", authority.cert, "--cert-file", client.cert, "--key-file", client.key];
    await outputOf(process.execPath, [KVCTL, "--endpoints", url, ...files, "gateway", "to-v2"]);
    expect((await keys("GET", gateway.clientUrl, "/a")).status).toBe(404);
    expect((await put(gateway.clientUrl, "/b", "2")).value).toBe("2");
  });

  test("does not show a Kubernetes cluster unless it is given a prefix", async () => {
    const etcd = await newEtcd();
    await v3(etcd, "put", "/registry/secrets/default/key", "secret");
    const endpoints = etcd.map(({ clientUrl }) => clientUrl);
    const refused = stack.use(await TestGateway.at(endpoints)).spawn();

    expect(await refused.exit()).toStrictEqual({ code: 1, signal: null });
    expect(refused.log).toContain("holds the keys of a Kubernetes cluster");

    const gateway = await newGateway(etcd, ["--gateway-prefix=/v2"]);
    await put(gateway.clientUrl, "/a", "1");
    expect(await v3(etcd, "get", "/v2/a")).toBe("/v2/a\n1\n");
    expect((await keys("GET", gateway.clientUrl, "/registry")).status).toBe(404);
    const other = await newGateway(etcd, ["--gateway-prefix=/v2/"]);
    expect(other.process.log).toContain("what clients call /a is /v2//a in etcd");
  });

  test("starts again when its own clients keep a directory of the name that Kubernetes uses", async () => {
    const etcd = await newEtcd();
    const first = await newGateway(etcd);
    await put(first.clientUrl, "/registry/web", "10.0.0.1");
    await first.process.kill("SIGTERM");

    const second = await newGateway(etcd);

    expect((await get(second.clientUrl, "/registry/web")).value).toBe("10.0.0.1");
  });
});
