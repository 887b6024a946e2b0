// The rows of docs/secure/authentication.md and docs/secure/certificate-rotation.md.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { copyFile, cp, readFile, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import process from "node:process";
import { connect } from "node:tls";
import { KVCTL_MAIN } from "../../harness/built-programs.ts";
import { etcdctl } from "../../harness/etcd3-cluster.ts";
import { TIMEOUT_FLAGS } from "../../harness/kvctl.ts";
import { outputOf } from "../../harness/programs.ts";
import type { ClientFiles } from "../../harness/secure-cluster.ts";
import { until } from "../../harness/until.ts";
import { PROGRESS, type Login } from "../application.ts";
import { assertRejectsHandshake, statusOf } from "../checks.ts";
import type { Row } from "../row.ts";
import type { Run } from "../run.ts";
import { restartMembers } from "./members.ts";

const CA_FILES = ["ca.crt", "client-ca.crt"];

export const ROTATION_ROWS: readonly Row[] = [
  {
    name: "password",
    title: "the rotation of a password",
    appliesToEtcd: true,
    tolerates: [],
    async perform(run) {
      await run.start();
      const [member, first] = [run.members[0]!, run.login];
      const as = async (login: Login, ...args: string[]): Promise<string> =>
        etcdctl(
          member.clientUrl,
          login,
          `--user=${login.user}:${await readFile(login.passwordFile, "utf8")}`,
          ...args,
        );
      const lease = (await as(first, "lease", "grant", "3600")).split(" ")[1]!;
      await as(first, "put", "/app/session", "first", `--lease=${lease}`);
      const second = await run.addUser("second");
      await run.restartApplications([run.go]);

      // @kv/client can also rotate its password in place.
      if (run.kv.isRunning) {
        const previous = await readFile(first.passwordFile, "utf8");
        await writeFile(first.passwordFile, "rotated");
        const kvctl = [
          process.execPath,
          KVCTL_MAIN,
          `--endpoints=${member.clientUrl}`,
          ...TIMEOUT_FLAGS,
          ...run.rootFlags,
        ];
        await outputOf("sh", [
          "-c",
          '"$@" < "$0"',
          first.passwordFile,
          ...kvctl,
          "user",
          "passwd",
          first.user,
        ]);
        await run.progress();
        await assertRejectsPassword(first, previous);
        await run.restartApplications([run.kv]);
      }

      await run.etcdctl(member, "user", "delete", first.user);
      await run.progress();
      await assertRejectsPassword(first, await readFile(first.passwordFile, "utf8"));

      // A program that reloads its credentials, as Patroni does, keeps its session.
      assert.match(await as(second, "lease", "keep-alive", "--once", lease), /TTL\(3600\)/);
      await as(second, "put", "/app/session", "second", `--lease=${lease}`);
      await as(second, "lease", "revoke", lease);
    },
  },
  {
    name: "certificates",
    title: "the renewal of certificates and the rotation of the CAs",
    tolerates: [],
    async perform(run) {
      // Each member runs in its folder of the PKI directory, so kvctl overwrites its files in place.
      const { dir, members } = await run.startKv();
      await run.kvctl("tls", "issue", "--dir", dir, "--renew", ...members.map(({ name }) => name));
      await untilCertificatesAreServed(run, run.cluster.root);
      await run.progress();
      await rotateCas(run);
    },
  },
];

async function assertRejectsPassword(login: Login, password: string): Promise<void> {
  for (const url of login.endpoints)
    await assert.rejects(
      etcdctl(url, login, `--user=${login.user}:${password}`, "get", "/app/"),
      /authentication failed/,
    );
}

/** Follows the five steps of "Rotate the CAs". The applications read their CA file only when they start. */
async function rotateCas(run: Run): Promise<void> {
  const { dir, members } = run.cluster;
  const [previous, next] = [join(dir, "previous"), join(dir, "next")];
  const [client, first] = [basename(run.login.cert, ".crt"), members[0]!.name];
  const filesOf = (pki: string, name: string): ClientFiles => ({
    ca: join(dir, "ca.crt"),
    cert: join(pki, `${name}.crt`),
    key: join(pki, `${name}.key`),
  });
  const install = async (name: string): Promise<void> => {
    for (const file of [`${name}.key`, `${name}.crt`]) await copyFile(join(next, file), join(dir, file));
  };
  const trust = async (...generations: readonly string[]): Promise<void> => {
    for (const file of CA_FILES) {
      const bundle = await Promise.all(generations.map((pki) => readFile(join(pki, file), "utf8")));
      for (const folder of [dir, ...members.map((member) => member.dir)])
        await writeFile(join(folder, file), bundle.join(""));
    }
  };
  for (const file of [
    ...CA_FILES,
    `${client}.crt`,
    `${client}.key`,
    `${first}/member.crt`,
    `${first}/member.key`,
  ])
    await cp(join(dir, file), join(previous, file));

  const hosts = members.map(({ name, peerUrl }) => `${name}=${new URL(peerUrl).hostname}`);
  await run.kvctl("cluster", "init", "--dir", next, ...hosts);
  await run.kvctl("tls", "issue", "--dir", next, "--client", client);

  await trust(previous, next);
  for (const { clientUrl, peerUrl } of members) {
    await until("the client CA", () => statusOf(`${clientUrl}/version`, filesOf(next, client)), PROGRESS);
    await until(
      "the peer CA",
      () => statusOf(`${peerUrl}/version`, filesOf(next, `${first}/member`)),
      PROGRESS,
    );
  }
  await Promise.all([run.go.stop(), run.kv.stop()]);
  for (const name of ["admin", client]) await install(name);
  await Promise.all([run.go.start(run.login), run.kv.start(run.login)]);

  for (const { name } of members) await install(`${name}/member`);
  await untilCertificatesAreServed(run, { ...run.cluster.root, ca: join(next, "ca.crt") });
  await run.progress();

  await trust(next);
  for (const { clientUrl, peerUrl } of members) {
    const rejects = async (): Promise<true> => {
      await assertRejectsHandshake(clientUrl, filesOf(previous, client));
      await assertRejectsHandshake(peerUrl, filesOf(previous, `${first}/member`));
      return true;
    };
    await until("the removal of the previous CAs", rejects, PROGRESS);
  }

  await restartMembers(run);
}

/** Waits until each member presents the certificate in its folder on both ports. */
async function untilCertificatesAreServed({ members }: Run, files: ClientFiles): Promise<void> {
  const [ca, cert, key] = await Promise.all([files.ca, files.cert, files.key].map((path) => readFile(path)));
  for (const member of members) {
    const { serialNumber } = new X509Certificate(await readFile(join(member.dir, "member.crt")));
    for (const { hostname, port } of [new URL(member.clientUrl), new URL(member.peerUrl)]) {
      const isServed = async (): Promise<true | null> => {
        const socket = connect({ host: hostname, port: Number(port), ca, cert, key });
        try {
          await once(socket, "secureConnect");
          return socket.getPeerX509Certificate()?.serialNumber === serialNumber || null;
        } finally {
          socket.destroy();
        }
      };
      await until(`the new certificate of ${member.name}`, isServed, PROGRESS);
    }
  }
}
