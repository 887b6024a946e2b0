// The files with which kvd runs as a service: what systemd and a linter of container files think of them, and that
// every variable they set is a flag.

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { validate } from "dockerfile-utils";
import { expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "..");
const UNIT = readFileSync(join(ROOT, "contrib/systemd/kvd.service"), "utf8");
const SETTINGS = readFileSync(join(ROOT, "contrib/systemd/kvd.default"), "utf8");
const IN_PLACE = readFileSync(join(ROOT, "contrib/systemd/etcd-as-kvd.conf"), "utf8");
const CONTAINER = readFileSync(join(ROOT, "contrib/container/Containerfile"), "utf8");

const hasSystemd = spawnSync("systemd-analyze", ["--version"]).status === 0;
if (!hasSystemd) process.stderr.write("SKIPPED: systemd-analyze is not there to check the unit\n");

test.skipIf(!hasSystemd)("systemd finds nothing wrong with the unit", () => {
  const directory = mkdtempSync(join(tmpdir(), "kv-unit-"));
  try {
    const file = join(directory, "kvd.service");
    // The program need not be installed here.
    writeFileSync(file, UNIT.replace("/usr/local/bin/kvd", process.execPath));
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", file], { encoding: "utf8" });
    expect({ status, said: stderr.split("\n").filter((line) => line.includes("kvd.service")) }).toStrictEqual(
      { status: 0, said: [] },
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
});

/** The system calls behind the names of a filter; those with an `@` are groups, which have others in them. */
function callsOf(names) {
  return names.flatMap((name) => {
    if (!name.startsWith("@")) return [name];
    const { stdout } = spawnSync("systemd-analyze", ["syscall-filter", "--no-pager", name], {
      encoding: "utf8",
    });
    const lines = stdout.split("\n").slice(1);
    return callsOf(lines.map((line) => line.trim()).filter((line) => line !== "" && !line.startsWith("#")));
  });
}

test.skipIf(!hasSystemd)("the unit lets Node protect the code that it compiles", () => {
  const filter = /^SystemCallFilter=(.+)$/m.exec(UNIT)?.[1] ?? "";

  // Node 20 calls these on every machine whose processor has memory keys; where it may not, SIGSYS ends it without a word.
  expect(callsOf(filter.split(" "))).toEqual(expect.arrayContaining(["pkey_alloc", "pkey_mprotect"]));
});

test("the unit can be given what ports below 1024 need, as the log advises", () => {
  // systemd drops without a word what is in AmbientCapabilities= of a drop-in and not in this set.
  expect(UNIT).toMatch(/^CapabilityBoundingSet=.*\bCAP_NET_BIND_SERVICE\b/m);
});

test.skipIf(!hasSystemd)("systemd finds nothing wrong with a service of etcd that runs kvd", () => {
  const directory = mkdtempSync(join(tmpdir(), "kv-unit-"));
  try {
    const folder = join(directory, "etcd.service.d");
    mkdirSync(folder);
    writeFileSync(
      join(directory, "etcd.service"),
      "[Service]\nType=notify\nExecStart=/bin/false $DAEMON_ARGS\n",
    );
    writeFileSync(join(folder, "kvd.conf"), IN_PLACE.replace("/usr/local/bin/kvd", process.execPath));
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", join(directory, "etcd.service")], {
      encoding: "utf8",
    });
    const said = stderr.split("\n").filter((line) => /etcd\.service|kvd\.conf/.test(line));
    expect({ status, said }).toStrictEqual({ status: 0, said: [] });
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.each([
  ["the unit", UNIT],
  ["a service of etcd that runs kvd", IN_PLACE],
])("%s is started again when the disk was full, or the address not there yet", (_name, settings) => {
  // kvd ends with status 1 then, and Debian's unit for etcd says `on-abnormal`, which means signals. Status 0 has to stay
  // the end: of a member that was removed. More than five starts in 10 s are the last ones by systemd's defaults.
  expect(settings).toMatch(/^Restart=on-failure$/m);
  expect(Number(/^RestartSec=(\d+)$/m.exec(settings)?.[1])).toBeGreaterThan(2);
});

test("a linter finds nothing wrong with the container file", () => {
  expect(validate(CONTAINER)).toStrictEqual([]);
});

test("who restores a backup in a container under a wrong name is told, and keeps what is there", () => {
  const page = readFileSync(join(ROOT, "docs/guide/service.md"), "utf8");
  const [, script = ""] = /^ {2}'(cd \/var\/lib\/kvd && .*)' &&$/m.exec(page) ?? [];
  const directory = mkdtempSync(join(tmpdir(), "kv-restore-"));
  try {
    // Docker makes an empty folder where the one to be mounted is not there.
    for (const name of ["backup", "volume", "volume/default"]) mkdirSync(join(directory, name));
    writeFileSync(join(directory, "volume/default/keys"), "all");
    const here = script
      .replaceAll("/backup", join(directory, "backup"))
      .replace("/var/lib/kvd", join(directory, "volume"));

    const { status, stderr } = spawnSync("sh", ["-c", here], { encoding: "utf8" });

    expect(status).toBeGreaterThan(0);
    expect(stderr).toContain("/backup/member");
    expect(readFileSync(join(directory, "volume/default/keys"), "utf8")).toBe("all");
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("who starts a container as its file says opens it to nobody else, and keeps the keys", () => {
  // Guests may do everything by default, and a port that is published for all addresses passes by the firewall of the machine.
  const [run = ""] = /^#\s+podman run .*$/m.exec(CONTAINER) ?? [];

  expect(run).toMatch(/ --publish 127\.0\.0\.1:2379:2379 /);
  expect(run).toMatch(/ --volume [\w-]+:\/var\/lib\/kvd /);
});

test("Compose goes on with the volume of a container that was started by hand", () => {
  const page = readFileSync(join(ROOT, "docs/guide/service.md"), "utf8");
  const volume = / --volume ([\w-]+):/.exec(CONTAINER)?.[1];

  expect(/^volumes:\n  [\w-]+:\n    name: ([\w-]+)$/m.exec(page)?.[1]).toBe(volume);
});

/** The status of the container's check, when kvd is to listen at `url`. */
async function statusOfCheck(url) {
  const check = /^HEALTHCHECK CMD (.*)$/m.exec(CONTAINER)?.[1] ?? "[]";
  const [, ...words] = JSON.parse(check);
  const env = { ...process.env, ETCD_LISTEN_CLIENT_URLS: url };
  const [status] = await once(spawn(process.execPath, words, { stdio: "ignore", env }), "exit");
  return status;
}

test("a container is well while its member answers, also that it is not ready, and with https", async () => {
  const server = createServer((_, response) => response.writeHead(503).end()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();

  const plain = await statusOfCheck(`http://0.0.0.0:${port},http://10.0.0.1:${port}`);
  const secure = await statusOfCheck(`https://127.0.0.1:${port}`); // what it hears is no TLS, but an answer
  server.closeAllConnections();
  await new Promise((closed) => server.close(closed));
  const gone = await statusOfCheck(`http://0.0.0.0:${port}`);

  expect({ plain, secure, gone }).toStrictEqual({ plain: 0, secure: 0, gone: 1 });
});

test("the nightly job takes away its own old backups, and no other copy", () => {
  const page = readFileSync(join(ROOT, "docs/guide/recovery.md"), "utf8");
  const [find = "false"] = /find \/var\/backups .*$/m.exec(page) ?? [];
  const directory = mkdtempSync(join(tmpdir(), "kv-backups-"));
  try {
    // `cp -a` gives a copy the date of its original: that of the last start of the server.
    for (const name of ["kvd-2026-11-01-0300", "kvd-before-upgrade", "kvd-2026-12-23-0300"]) {
      mkdirSync(join(directory, name));
      if (!name.includes("12-23")) utimesSync(join(directory, name), 0, 0);
    }

    const { status } = spawnSync("sh", ["-c", find.replace("/var/backups", directory)]);

    expect(status).toBe(0);
    expect(readdirSync(directory).toSorted()).toStrictEqual(["kvd-2026-12-23-0300", "kvd-before-upgrade"]);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("every variable that the files set is a flag of kvd", () => {
  const main = join(ROOT, "apps/kvd/dist/main.js");
  const { stdout } = spawnSync(process.execPath, [main, "--help"], { encoding: "utf8" });
  const variables = `${UNIT}${SETTINGS}${CONTAINER}`.match(/ETCD_[A-Z_]+(?==)/g) ?? [];

  expect(variables.length).toBeGreaterThan(5);
  expect(
    variables.filter((name) => !stdout.includes(`--${name.slice(5).toLowerCase().replaceAll("_", "-")} `)),
  ).toStrictEqual([]);
});
