// Checks the systemd and container files in contrib/: they pass their linters, and every variable they set is
// a kvd flag.

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { validate } from "dockerfile-utils";
import { expect, test } from "vitest";
import { isInstalled } from "../../testing/support/prerequisites.mjs";

const ROOT = join(import.meta.dirname, "../..");
const UNIT = readFileSync(join(ROOT, "contrib/systemd/kvd.service"), "utf8");
const SETTINGS = readFileSync(join(ROOT, "contrib/systemd/kvd.default"), "utf8");
const IN_PLACE = readFileSync(join(ROOT, "contrib/systemd/etcd-as-kvd.conf"), "utf8");
const CONTAINER = readFileSync(join(ROOT, "contrib/container/Containerfile"), "utf8");

const hasSystemd = isInstalled("systemd-analyze");

test.skipIf(!hasSystemd)("the unit passes systemd-analyze verify", () => {
  const directory = mkdtempSync(join(tmpdir(), "kv-unit-"));
  try {
    const file = join(directory, "kvd.service");
    // kvd may not be installed on this machine.
    writeFileSync(file, UNIT.replace("/usr/local/bin/kvd", process.execPath));
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", file], { encoding: "utf8" });
    expect({
      status,
      warnings: stderr.split("\n").filter((line) => line.includes("kvd.service")),
    }).toStrictEqual({ status: 0, warnings: [] });
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.skipIf(!hasSystemd)("the backup and DNS units pass systemd-analyze verify", () => {
  const directory = mkdtempSync(join(tmpdir(), "kv-unit-"));
  try {
    const files = ["kv-backup.service", "kv-backup.timer", "kv-dns.service"].map((name) => {
      const unit = readFileSync(join(ROOT, "contrib/systemd", name), "utf8");
      writeFileSync(join(directory, name), unit.replace("/usr/local/bin/kvctl", process.execPath));
      return join(directory, name);
    });
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", ...files], { encoding: "utf8" });
    const warnings = stderr.split("\n").filter((line) => /kv-(?:backup|dns)/.test(line));
    expect({ status, warnings }).toStrictEqual({ status: 0, warnings: [] });
  } finally {
    rmSync(directory, { recursive: true });
  }
});

/** Expands a system call filter into call names. Names that start with `@` are groups, which can nest. */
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

test.skipIf(!hasSystemd)("the unit allows the system calls that Node uses to protect compiled code", () => {
  const filter = /^SystemCallFilter=(.+)$/m.exec(UNIT)?.[1] ?? "";

  // V8 can make these calls on a CPU with memory protection keys. If they are blocked, SIGSYS kills it
  // without a message.
  expect(callsOf(filter.split(" "))).toEqual(expect.arrayContaining(["pkey_alloc", "pkey_mprotect"]));
});

test("the unit lets a drop-in grant the capability for ports below 1024", () => {
  // systemd silently ignores AmbientCapabilities= entries that are not in the bounding set.
  expect(UNIT).toMatch(/^CapabilityBoundingSet=.*\bCAP_NET_BIND_SERVICE\b/m);
});

test.skipIf(!hasSystemd)("the drop-in for etcd.service passes systemd-analyze verify", () => {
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
    const warnings = stderr.split("\n").filter((line) => /etcd\.service|kvd\.conf/.test(line));
    expect({ status, warnings }).toStrictEqual({ status: 0, warnings: [] });
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.each([
  ["the unit", UNIT],
  ["a service of etcd that runs kvd", IN_PLACE],
])("%s restarts after a full disk or an unavailable address", (_name, settings) => {
  // kvd exits with status 1 in these cases, but Debian's etcd unit uses `on-abnormal`, which covers only
  // signals. Status 0 must not restart, because a removed member exits with it. By default, systemd stops
  // restarting after five starts in 10 s.
  expect(settings).toMatch(/^Restart=on-failure$/m);
  expect(Number(/^RestartSec=(\d+)$/m.exec(settings)?.[1])).toBeGreaterThan(2);
});

test.each([
  ["the unit", UNIT],
  ["a service of etcd that runs kvd", IN_PLACE],
])("%s restarts after SIGHUP, which systemd counts as a clean exit", (_name, settings) => {
  expect(settings).toMatch(/^RestartForceExitStatus=SIGHUP$/m);
});

test("the Containerfile passes the linter", () => {
  expect(validate(CONTAINER)).toStrictEqual([]);
});

test("a container restore from a wrong backup path fails and keeps the existing data", () => {
  const page = readFileSync(join(ROOT, "docs/deploy/docker.md"), "utf8");
  const [, script = ""] = /^ {2}'(cd \/var\/lib\/kvd && .*)' &&$/m.exec(page) ?? [];
  const directory = mkdtempSync(join(tmpdir(), "kv-restore-"));
  try {
    // Docker creates an empty directory if the mount source does not exist.
    for (const name of ["backup", "volume", "volume/default"]) mkdirSync(join(directory, name));
    writeFileSync(join(directory, "volume/default/keys"), "all");
    const here = script
      .replaceAll("/backup", join(directory, "backup"))
      .replace("/var/lib/kvd", join(directory, "volume"))
      .replace("kvctl", `"${process.execPath}" "${join(ROOT, "apps/kvctl/dist/main.js")}"`);

    const { status, stderr } = spawnSync("sh", ["-c", here], { encoding: "utf8" });

    expect(status).toBeGreaterThan(0);
    expect(stderr).toContain(join(directory, "backup"));
    expect(readFileSync(join(directory, "volume/default/keys"), "utf8")).toBe("all");
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("the documented run command publishes on loopback only, and uses a volume", () => {
  // Guests have full access by default, and a port published on all addresses bypasses the host firewall.
  const [run = ""] = /^#\s+podman run .*$/m.exec(CONTAINER) ?? [];

  expect(run).toMatch(/ --publish 127\.0\.0\.1:2379:2379 /);
  expect(run).toMatch(/ --volume [\w-]+:\/var\/lib\/kvd /);
});

test("the Compose file uses the same volume as the run command", () => {
  const page = readFileSync(join(ROOT, "docs/deploy/docker.md"), "utf8");
  const volume = / --volume ([\w-]+):/.exec(CONTAINER)?.[1];

  expect(/^volumes:\n  [\w-]+:\n    name: ([\w-]+)$/m.exec(page)?.[1]).toBe(volume);
});

/** Returns the exit status of the container's health check for the listen URL `url`. */
async function statusOfCheck(url) {
  const check = /^HEALTHCHECK CMD (.*)$/m.exec(CONTAINER)?.[1] ?? "[]";
  const [, ...words] = JSON.parse(check);
  const env = { ...process.env, ETCD_LISTEN_CLIENT_URLS: url };
  const [status] = await once(spawn(process.execPath, words, { stdio: "ignore", env }), "exit");
  return status;
}

test("the health check passes on any response, including 503 and with https", async () => {
  const server = createServer((_, response) => response.writeHead(503).end()).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();

  const plain = await statusOfCheck(`http://0.0.0.0:${port},http://10.0.0.1:${port}`);
  const secure = await statusOfCheck(`https://127.0.0.1:${port}`); // not a TLS response, but the port is open
  server.closeAllConnections();
  await new Promise((closed) => server.close(closed));
  const gone = await statusOfCheck(`http://0.0.0.0:${port}`);

  expect({ plain, secure, gone }).toStrictEqual({ plain: 0, secure: 0, gone: 1 });
});

test("every variable that the files set is a kvd flag", () => {
  const main = join(ROOT, "apps/kvd/dist/main.js");
  const { stdout } = spawnSync(process.execPath, [main, "--help"], { encoding: "utf8" });
  const variables = `${UNIT}${SETTINGS}${CONTAINER}`.match(/ETCD_[A-Z_]+(?==)/g) ?? [];

  expect(variables.length).toBeGreaterThan(5);
  expect(
    variables.filter((name) => !stdout.includes(`--${name.slice(5).toLowerCase().replaceAll("_", "-")} `)),
  ).toStrictEqual([]);
});
