// Tests bootstrap.mjs in a fresh clone that must download its tools. A shell script replaces npm, so the
// tests use no network.

import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { describe, expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const AS_NODE_20 =
  'data:text/javascript,Object.defineProperty(process,"versions",{value:{...process.versions,node:"20.16.0"}})';
const MISSING_LIBRARY =
  "error while loading shared libraries: libatomic.so.1: cannot open shared object file";

/**
 * Runs `bootstrap.mjs test` with a fake npm that copies `fetched` (file contents by path) into node_modules
 * and runs no install scripts. `then` is the fake's last shell command, and `settings` holds the user's
 * environment variables. `words` replaces the command, and `prepare` changes the clone first.
 */
function firstStart(fetched, then = "", settings = {}, { words = ["test"], prepare = () => {} } = {}) {
  const directory = mkdtempSync(join(tmpdir(), "kv first start "));
  try {
    const clone = join(directory, "clone");
    for (const file of ["package.json", "scripts/bootstrap.mjs"]) cpSync(join(ROOT, file), join(clone, file));

    const bin = join(directory, "bin");
    writeProgram(
      join(bin, "npm"),
      `mkdir -p "$3/node_modules" && cp -R "${bin}/fetched/." "$3/node_modules"\n${then}`,
    );
    writeProgram(join(bin, "pnpm"), "echo 1.0.0"); // too old; succeeds for any arguments
    symlinkSync(process.execPath, join(bin, "node"));
    for (const [path, text] of Object.entries(fetched)) writeProgram(join(bin, "fetched", path), text);

    const env = { ...settings, PATH: `${bin}:/usr/bin:/bin` };
    prepare(clone);
    const argv = ["--import", AS_NODE_20, join(clone, "scripts/bootstrap.mjs"), ...words];
    return spawnSync("node", argv, { env, cwd: clone, encoding: "utf8" });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Writes an executable: JavaScript if the path ends in `.js`, otherwise a shell script. */
function writeProgram(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, path.endsWith(".js") ? text : `#!/bin/sh\n${text}\n`, { mode: 0o755 });
}

describe.runIf(process.platform === "linux")("bootstrap in a fresh clone", () => {
  test("installs the pnpm binary when npm skips install scripts", () => {
    const { status, stdout } = firstStart({ "pnpm/install.js": 'console.log("pnpm is in place");' });

    expect({ status, stdout }).toStrictEqual({
      status: 0,
      stdout: expect.stringContaining("pnpm is in place"),
    });
  });

  test("ignores the user's allowlist of install scripts", () => {
    const rejectAllowlist = '[ -z "$npm_config_allow_scripts" ]';
    const { status } = firstStart({ "pnpm/install.js": "" }, rejectAllowlist, {
      npm_config_allow_scripts: "esbuild",
    });

    expect(status).toBe(0);
  });

  test("passes npm's registry setting to pnpm", () => {
    const fetched = { "pnpm/install.js": "", ".bin/pnpm": 'echo "$1 from $pnpm_config_registry"' };
    const { stdout } = firstStart(fetched, "", {
      npm_config_user_agent: "npm/11.0.0 node/v20.16.0 linux x64 workspaces/false",
      NPM_CONFIG_REGISTRY: "https://npm.example.com/",
    });

    expect(stdout).toContain("install from https://npm.example.com/");
  });

  test("reports the missing library if no downloaded Node can start", () => {
    const { status, stderr } = firstStart({
      "pnpm/install.js": "",
      ".bin/node": `echo "node: ${MISSING_LIBRARY}" >&2; exit 127`,
    });

    expect({ status, stderr }).toStrictEqual({ status: 1, stderr: expect.stringContaining("libatomic1") });
  });
});

/** Runs `bootstrap.mjs serve`, and returns the flags and the commit that a fake kvd receives. */
function serve({ flags = [], prepare = () => {} }) {
  const kvd = "console.log(JSON.stringify([process.argv.slice(2), process.env.KV_COMMIT]));";
  const { stdout } = firstStart(
    { "pnpm/install.js": "" },
    "",
    {},
    {
      words: ["serve", ...flags],
      prepare(clone) {
        writeProgram(join(clone, "apps/kvd/dist/main.js"), kvd);
        prepare(clone);
      },
    },
  );
  const [received, commit] = JSON.parse(stdout.trim().split("\n").at(-1));
  return { flags: received, commit };
}

function commitAll(cwd) {
  const script = "git init -q && git add . && git -c user.name=a -c user.email=a@localhost commit -qm a";
  expect(spawnSync("sh", ["-c", script], { cwd }).status).toBe(0);
}

describe.runIf(process.platform === "linux")("npm start", () => {
  test.each([[[]], [["--data-dir=old"]]])("passes the flags %j to kvd", (flags) => {
    expect(serve({ flags }).flags).toStrictEqual(flags);
  });

  test("builds with the clone's commit, but not with that of an enclosing repository", () => {
    expect(serve({ prepare: commitAll }).commit).toMatch(/^[\da-f]{8}$/);
    expect(serve({ prepare: (clone) => commitAll(dirname(clone)) }).commit).toBe("");
  });
});
