// Packs the programs and libraries, installs them outside the checkout in each documented way, and uses them.
// Prints `N passed, N failed`. Without --all, it installs only with npm: from the tarballs and from a git URL.

import { execFileSync, spawn, spawnSync } from "node:child_process";
import {
  constants,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { freePort } from "../../testing/support/free-port.mjs";
import { memberFlags } from "../../testing/support/member-flags.mjs";
import { readDocument } from "../checks/documents.mjs";
import { filesOf } from "../release/packed-files.mjs";
import { EXAMPLES, runExample } from "./client-examples.mjs";
import { DEFAULT_URLS, Terminal } from "./terminal.mjs";

const IS_ALL = parseArgs({ options: { all: { type: "boolean", default: false } } }).values.all;
const ROOT = resolve(import.meta.dirname, "../..");
const SERVES_WITHIN_MS = 30_000;
/** Turns an unresponsive registry into a failure. */
const INSTALL_TIMEOUT_MS = 300_000;
const TARBALLS = "npm run tarballs\n";
const TESTS_AND_MAPS = /\.test\.|\.map$|(?:^|\/)(?:test|src)\//;

/** The libraries' entry points as the combined package exports them, such as `kv/raft/node`. */
const entries = globSync("packages/!(shared)/package.json", { cwd: ROOT }).flatMap((path) => {
  const { name, exports } = JSON.parse(readFileSync(join(ROOT, path), "utf8"));
  const own = Object.keys(exports).filter((entry) => !entry.endsWith(".json"));
  return own.map((entry) => `${name.replace("@", "")}${entry.slice(1)}`);
});
const directory = mkdtempSync(join(tmpdir(), "kv-install-"));
const count = { passed: 0, failed: 0 };

try {
  execFileSync(process.execPath, [join(ROOT, "scripts/release/tarballs.mjs"), directory]);
  const tarballs = { kvd: packed("kvd-*.tgz")[0], kvctl: packed("kvctl-*.tgz")[0] };
  for (const [program, tarball] of Object.entries(tarballs))
    await check(`${program} is packed without tests and source maps`, () =>
      filesOf(tarball).every((file) => !TESTS_AND_MAPS.test(file)),
    );
  await tryPrograms(tarballs.kvd, tarballs.kvctl);
  await tryLibraries();
  const url = releaseTree();
  await tryProject(url, "npm", ["install"]);
  if (IS_ALL) {
    await tryOtherManagers(tarballs.kvd, tarballs.kvctl);
    await tryExecutable();
    await tryOtherGitInstalls(url);
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}
console.log(`${count.passed} passed, ${count.failed} failed`);
process.exitCode = count.failed === 0 ? 0 : 1;

/** Tests a global npm install. */
async function tryPrograms(kvd, kvctl) {
  const prefix = mkdtempSync(join(directory, "global-"));
  await check("npm install --global", () => {
    install("npm", ["install", "--global", "--prefix", prefix, kvd, kvctl], { cwd: prefix });
    if (!existsSync(join(prefix, "share/man/man1/kvd.1")))
      throw new Error("man does not find the page of kvd");
    return serves(join(prefix, "bin"), process.env);
  });
  for (const page of ["README.md", "apps/kvd/README.md"])
    await check(`the commands of ${page} work on the installed server`, () =>
      runsCommands(page, join(prefix, "bin")),
    );
  await check("a second member joins", () => isJoined(join(prefix, "bin"), process.env));
  await check("cluster init", () => initsCluster(join(prefix, "bin"), process.env));
}

/** Tests a pnpm project and npx. */
async function tryOtherManagers(kvd, kvctl) {
  const project = mkdtempSync(join(directory, "project-"));
  await check("pnpm add", () => {
    install("pnpm", ["add", "--ignore-workspace", kvd, kvctl], { cwd: project });
    return serves(join(project, "node_modules", ".bin"), process.env);
  });

  const nowhere = mkdtempSync(join(directory, "npx-"));
  await check("npx --package", () => {
    const args = ["--yes", "--package", kvctl, "kvctl", "--version"];
    return execFileSync("npx", args, { cwd: nowhere, encoding: "utf8" }).startsWith("kvctl version");
  });
}

/** Starts kvd as a page says, and runs each `console` block on a new server, because a reader may start with any. */
async function runsCommands(page, bin) {
  const { blocks } = readDocument(page);
  const [start] = blocks.flatMap(({ content }) => /^kvd$/m.exec(content) ?? []);
  const examples = blocks.filter(({ language }) => language === "console");
  for (const { content } of examples) {
    await using terminal = new Terminal({ bin });
    await terminal.run(`s$ ${start} ${DEFAULT_URLS}`);
    await terminal.run(content);
  }
  return examples.length > 0;
}

function packed(pattern) {
  return globSync(pattern, { cwd: directory }).map((file) => join(directory, file));
}

/** Tests the libraries' tarballs: the client alone, and all of them without a registry. */
async function tryLibraries() {
  const all = newProject();
  const bin = join(all, "node_modules", ".bin");
  await check("tarballs: everything installs without a registry", () => {
    const offline = ["--offline", "--cache", join(directory, "empty-cache")];
    const files = [...packed("kv*.tgz"), ...packed("third-party/*.tgz")];
    execFileSync("npm", ["install", ...offline, ...files], { cwd: all, stdio: "pipe" });
    return importsAll(all, "@kv/");
  });
  await check("the README's installation leads to its three uses", () => followsReadme());

  const alone = newProject();
  await check("the client's tarball alone: the README's client example runs", () => {
    install("npm", ["install", ...packed("kv-client-*.tgz")], { cwd: alone });
    return runsReadme(alone, bin, "@kv/client");
  });
  await check("the client's tarball alone: its examples run", () =>
    serves(bin, process.env, async (kvctl, endpoint) => {
      for (const file of EXAMPLES) await runExample(file, { project: alone, endpoint, kvctl });
      return true;
    }),
  );
}

function newProject() {
  const project = mkdtempSync(join(directory, "project-"));
  writeFileSync(join(project, "package.json"), '{ "private": true, "type": "module" }');
  return project;
}

/** Imports every entry point. `scope` is `@kv/` or `kv/`. */
function importsAll(project, scope) {
  const imports = entries.map((entry) => `import "${entry.replace("kv/", scope)}";`).join("");
  execFileSync("node", ["--input-type=module", "--eval", imports], { cwd: project });
  return true;
}

/** Runs the README's installation in a folder that has the tarballs, as the clone has, and then each example. */
async function followsReadme() {
  const { blocks } = readDocument("README.md");
  const [, commands] = blocks.find(({ content }) => content.startsWith(TARBALLS)).content.split(TARBALLS);
  const clone = join(directory, "clone");
  mkdirSync(clone);
  for (const file of packed("*.tgz")) symlinkSync(file, join(clone, basename(file)));
  const env = { ...process.env, npm_config_prefer_offline: "true" };
  const options = { env, cwd: clone, encoding: "utf8", timeout: INSTALL_TIMEOUT_MS };
  const kvctl = execFileSync("bash", ["-ec", `${commands}\ncommand -v kvctl`], options)
    .trim()
    .split("\n")
    .at(-1);
  const [bin, project] = [dirname(kvctl), join(kvctl, "../../..")];

  const { content } = blocks.find(({ language }) => language === "js");
  writeFileSync(join(project, "counter.mjs"), content.replace("http://127.0.0.1:7101", await freeUrl()));
  const countUp = () => execFileSync("node", ["counter.mjs"], { ...options, cwd: project });
  return (
    countUp() + countUp() === "1\n2\n" &&
    (await runsCommands("README.md", bin)) &&
    (await runsReadme(project, bin, "@kv/client"))
  );
}

/** Runs the README's client example. A git install has its own README, whose example imports `specifier`. */
function runsReadme(project, bin, specifier) {
  const folder = specifier.startsWith("@") ? ROOT : join(project, "node_modules", "kv");
  const readme = readFileSync(join(folder, "README.md"), "utf8");
  if (!readme.includes(`\`${specifier}\``)) throw new Error(`the README does not mention ${specifier}`);
  const example = /```ts\n([^]*?)```/.exec(readme)[1];
  return serves(bin, process.env, (_, endpoint) => {
    writeFileSync(join(project, "example.mjs"), example.replace("http://127.0.0.1:2379", endpoint));
    const options = { cwd: project, encoding: "utf8", timeout: SERVES_WITHIN_MS };
    return execFileSync("node", ["example.mjs"], options) === "true\n";
  });
}

/** Tests the single executable with no Node on PATH. */
async function tryExecutable() {
  const bin = join(directory, "executable", "bin");
  const tools = join(directory, "executable", "tools");
  for (const folder of [bin, tools]) mkdirSync(folder, { recursive: true });
  const file = join(bin, "kv");
  await check("the executable is built", () => {
    execFileSync(process.execPath, [join(ROOT, "scripts/release/executable/build.mjs"), file]);
    console.log(`      ${Math.round(statSync(file).size / 1e6)} MB`);
    return true;
  });
  for (const program of ["kvd", "kvctl"]) symlinkSync("kv", join(bin, program));
  // kvd uses perl for file locks. It is the only program on PATH.
  symlinkSync("/usr/bin/perl", join(tools, "perl"));
  const env = { PATH: tools, HOME: directory };

  await check("the executable serves without Node, passwords included", () =>
    serves(bin, env, (kvctl) => {
      // The executable hashes passwords in JavaScript, which can take longer than the default timeout on a busy machine.
      const run = (...args) => kvctl("--timeout=30s", "--total-timeout=60s", ...args);
      run("user", "add", "root:secret");
      run("auth", "enable");
      run("--username", "root:secret", "set", "/hello", "world");
      return run("--username", "root:secret", "get", "/hello") === "world\n";
    }),
  );
  await check("the executable leaves a command's streams blocking", () =>
    serves(bin, env, (kvctl) => {
      const files = [1, 2].map((fd) => `/proc/self/fdinfo/${fd}`);
      const flags = kvctl("lock", "/lock", "--", "/bin/grep", "-h", "flags", ...files).match(/\d+/g);
      return flags.every((octal) => (Number.parseInt(octal, 8) & constants.O_NONBLOCK) === 0);
    }),
  );
  await check("the executable runs cluster init", () => initsCluster(bin, env));
  await check("the executable selects the program by its first argument", () =>
    execFileSync(file, ["kvctl", "--version"], { env, encoding: "utf8" }).startsWith("kvctl version"),
  );
  await check("the executable reports kvd's version", () => {
    const expected = execFileSync(file, ["kvd", "--version"], { env, encoding: "utf8" });
    return execFileSync(file, ["--version"], { env, encoding: "utf8" }) === expected;
  });
  await check("the executable includes its licences", () =>
    /^zod .* \(MIT\)$/m.test(execFileSync(file, ["licenses"], { env, encoding: "utf8" })),
  );
}

/** Runs a package manager, preferring its cache and showing its stderr. */
function install(manager, args, options) {
  const stdio = ["ignore", "ignore", "inherit"];
  execFileSync(manager, [...args, "--prefer-offline"], { ...options, stdio, timeout: INSTALL_TIMEOUT_MS });
}

/** Builds the release tree as a git repository and returns its URL. */
function releaseTree() {
  const tree = join(directory, "tree");
  execFileSync(process.execPath, [join(ROOT, "scripts/release/release-tree.mjs"), tree]);
  const git = (...args) => execFileSync("git", args, { cwd: tree });
  git("init", "--quiet");
  git("add", "--all");
  git(
    "-c",
    "user.name=release",
    "-c",
    "user.email=release@localhost",
    "commit",
    "--quiet",
    "--message=release",
  );
  return `git+file://${tree}`;
}

/** Tests pnpm and a global install with a git URL, and an install of the checkout. */
async function tryOtherGitInstalls(url) {
  await tryProject(url, "pnpm", ["add", "--ignore-workspace"]);
  const prefix = mkdtempSync(join(directory, "git-global-"));
  await check("npm: global install from a git URL", () => {
    install("npm", ["install", "--global", "--prefix", prefix, url], { cwd: prefix });
    return serves(join(prefix, "bin"), process.env);
  });
  // Installing the checkout builds it first, which takes a minute and works only with npm.
  const checkout = `git+file://${ROOT}`;
  await tryProject(checkout, "npm", ["install"]);
  await check("npm: a global install of the checkout fails with instructions", () => {
    const args = ["install", "--global", "--prefix", prefix, checkout];
    const { status, stderr } = spawnSync("npm", args, { encoding: "utf8", timeout: INSTALL_TIMEOUT_MS });
    return status !== 0 && stderr.includes("npm run tarballs && npm install --global");
  });
}

async function tryProject(url, manager, command) {
  const project = newProject();
  await check(`${manager}: programs from a git URL`, () => {
    // Unlike npm, pnpm does not let the examples import the client's zod.
    install(manager, [...command, url, ...(manager === "pnpm" ? ["zod"] : [])], { cwd: project });
    return serves(join(project, "node_modules", ".bin"), process.env);
  });
  await check(`${manager}: every library from a git URL`, () => importsAll(project, "kv/"));
  await check(`${manager}: the README's client example runs`, () =>
    runsReadme(project, join(project, "node_modules", ".bin"), "kv/client"),
  );
  await check(`${manager}: the manual's test example runs`, () => runsTestExample(project));
  await check(`${manager}: the installed README's links resolve`, () => {
    const folder = join(project, "node_modules", "kv");
    const links = readFileSync(join(folder, "README.md"), "utf8").match(/(?<=\]\()[\w./-]+(?=[#)])/g);
    return links.every((file) => existsSync(join(folder, file)));
  });
}

/** Runs the first example of docs/develop/testing.md with the specifier that the page gives for a git install. */
function runsTestExample(project) {
  const { blocks, spans } = readDocument("docs/develop/testing.md");
  const specifier = spans.find((span) => /^kv\/.*testing$/.test(span));
  writeFileSync(join(project, "example.mjs"), blocks[0].content.replace("@kv/client/testing", specifier));
  execFileSync("node", ["example.mjs"], { cwd: project, timeout: SERVES_WITHIN_MS });
  return true;
}

function writesAndReads(kvctl) {
  kvctl("set", "/hello", "world");
  return kvctl("get", "/hello") === "world\n";
}

/**
 * Starts kvd, uses it with kvctl, and stops it.
 *
 * @param {(kvctl: (...words: string[]) => string, endpoint: string) => boolean | Promise<boolean>} use
 */
async function serves(bin, env, use = writesAndReads) {
  const member = await startMember(bin, env, "first");
  try {
    // Check the console too: no import would reveal that its files are missing from the package.
    if (!(await isHealthy(member)) || !(await fetch(`${member.client}/ui/main.js`)).ok) return false;
    return await use(
      (...args) =>
        execFileSync(join(bin, "kvctl"), ["--endpoints", member.client, ...args], { env, encoding: "utf8" }),
      member.client,
    );
  } finally {
    await member.stop();
  }
}

/** Loads the X.509 library, which no other command does, and lets kvd check the result. */
function initsCluster(bin, env) {
  const options = { env, cwd: mkdtempSync(join(directory, "pki-")), encoding: "utf8", stdio: "pipe" };
  execFileSync(join(bin, "kvctl"), ["cluster", "init", "--dir=.", "a=127.0.0.1"], options);
  const output = execFileSync(join(bin, "kvd"), ["--config-file=a/kvd.yaml", "--check-config"], options);
  return output === "configuration is valid\n";
}

/** Adds a second member, to exercise the peer transport. */
function isJoined(bin, env) {
  return serves(bin, env, async (kvctl) => {
    const peer = await freeUrl();
    const added = kvctl("member", "add", "second", peer);
    const cluster = /^ETCD_INITIAL_CLUSTER="(.*)"$/m.exec(added)?.[1];
    const second = await startMember(bin, env, "second", { peer, cluster });
    try {
      return (await isHealthy(second)) && writesAndReads(kvctl);
    } finally {
      await second.stop();
    }
  });
}

/** Starts a new cluster, or joins `cluster` if it is given. */
async function startMember(bin, env, name, { peer, cluster } = {}) {
  const [client, peerUrl] = [await freeUrl(), peer ?? (await freeUrl())];
  const dataDir = mkdtempSync(join(directory, "data-"));
  const flags = memberFlags({ name, dataDir, clientUrl: client, peerUrl, cluster });
  const server = spawn(join(bin, "kvd"), flags, { env, stdio: ["ignore", "ignore", "inherit"] });
  const ended = new Promise((done) => server.once("close", done));
  const stop = () => {
    server.kill();
    return ended;
  };
  return { client, server, stop };
}

async function isHealthy({ client, server }) {
  const deadline = Date.now() + SERVES_WITHIN_MS;
  while ((await fetch(`${client}/health`).catch(() => null))?.ok !== true) {
    if (Date.now() > deadline || server.exitCode !== null) return false;
    await delay(100);
  }
  return true;
}

async function freeUrl() {
  return `http://127.0.0.1:${await freePort()}`;
}

async function check(claim, holds) {
  let isRight = false;
  try {
    isRight = await holds();
  } catch (error) {
    console.log(String(error.stderr ?? error));
  }
  count[isRight ? "passed" : "failed"]++;
  console.log(`${isRight ? "ok    " : "FAILED"} ${claim}`);
}
