// Tests the packed libraries in projects outside the workspace. Prints `N passed, N failed`.
//
// - Each README example must type-check under both module resolutions, run, and print the expected output.
//   The templates in consumer/ supply what an example assumes, such as a server.
// - The client must install without the server, and raft must type-check without Node's types.
// - The replica must install without the server and the store.
// - If KV_BUN names a Bun binary, raft's simulator must produce identical events there.
// - The client's transport must pass client-runtime.mjs on each runtime.

import { spawnSync } from "node:child_process";
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import process from "node:process";
import { freePort } from "../../testing/support/free-port.mjs";
import { packAll, unexpectedFiles } from "../release/packed-files.mjs";

const ROOT = resolve(import.meta.dirname, "../..");
const TSC = join(ROOT, "node_modules/typescript/bin/tsc");
const RESOLUTIONS = {
  nodenext: { module: "nodenext" },
  bundler: { module: "esnext", moduleResolution: "bundler" },
};

const WITH_NODE = {
  lib: ["es2025", "esnext.disposable"],
  types: ["node"],
  typeRoots: [join(ROOT, "node_modules/@types")],
};
const BROWSER = { lib: ["es2025", "esnext.disposable", "dom"], types: [] };

/** The expected output of each file in consumer/. */
const PRINTS = {
  "http.ts": /^200 you asked for \/hello\n$/,
  "raft.ts": /^entry \d+: 1\nentry \d+: 3\nentry \d+: 6\n$/,
  "raft-machine-test.ts": /pass 2\n[^]*fail 0\n/,
  "raft-storage-test.ts": /pass 10\n[^]*fail 0\n/,
  "replica.ts": /^4 stopped\n$/,
  "storage.ts": /^5\n$/,
  "wal.ts": /^1 \{ term: 1, vote: 'a', commit: 1 \} \[\]\n$/,
  "store.ts":
    /^set \/1\/app\/color blue 1\ncompareAndSwap \/1\/app\/color green 2\ntrue 2\n\{"Root":\{.*"CurrentVersion":2\}\n\/1 1\n$/,
  "rafthttp-node.ts": /^5 200\n$/,
  "rafthttp.ts": /^received term 7 from a\n$/,
  "server.ts": /^201 \{"action":"set","node":\{"key":"\/hello","value":"world",.*\n\n$/,
  "client.ts": /^1\n$/,
  "client-recipes.ts": /^the report true\ntrue false\nto: ann@example\.org\n1\n10\.0\.0\.1:80\n$/,
  "client-testing.ts": /a session ends after a minute[^]*pass 1\n[^]*fail 0\n/,
};

/** A program that prints the deterministic results of a few simulator seeds. */
const SIMULATION = `
import { SIM_PROFILES, simulate } from "@kv/raft/sim";
for (let seed = 1; seed <= 12; seed++) {
  const { violation, stepCount, coverage, history } = await simulate({ seed, profile: SIM_PROFILES[seed % 4] });
  console.log(JSON.stringify({ seed, violation, stepCount, coverage: coverage.toRecord(), history }));
}
`;
const BUN = process.env.KV_BUN;

const ALONE = 'import { Client } from "@kv/client"; await new Client({ endpoints: ["a:1"] }).close();';

/** Replaces the default port, which may be in use. */
const port = await freePort();

let passed = 0;
let failed = 0;

function report(name, details) {
  if (details === null) passed++;
  else failed++;
  process.stdout.write(details === null ? `ok    ${name}\n` : `FAILED ${name}: ${details}\n`);
}

/** Runs a program that must succeed and print what is expected. */
function run(name, cwd, command, args, prints = /^/) {
  const { status, stdout, stderr, error } = spawnSync(command, args, { cwd, encoding: "utf8" });
  const isGood = status === 0 && prints.test(stdout);
  report(name, isGood ? null : `status ${status} ${error ?? ""}\n${stdout}${stderr}`);
  return stdout;
}

/**
 * Replaces each marker in a template with a README code block. `@kv/store 2` means the store's second block.
 * A path after the package's name selects another page.
 */
function fill(template, packages) {
  return template.replaceAll(/^\/\/ (@kv\/[a-z]+)(\/\S+)? (\d)$/gm, (_, name, page, number) => {
    const readme = readFileSync(join(packages, name, page ?? "README.md"), "utf8");
    const block = [...readme.matchAll(/```ts\n([^]*?)```/g)][number - 1]?.[1];
    if (block === undefined) throw new Error(`the README of ${name} has no example ${number}`);
    return block
      .replace('endpoints: ["http://127.0.0.1:2379"]', "endpoints: [url]")
      .replaceAll("2379", String(port));
  });
}

/** Creates a project that depends on the named packages and on `others`, resolving kv's packages to their tarballs. */
function createProject(directory, names, tarballs, others = {}) {
  mkdirSync(directory);
  const urls = Object.fromEntries(Object.entries(tarballs).map(([name, file]) => [name, `file:${file}`]));
  const dependencies = { ...Object.fromEntries(names.map((name) => [name, urls[name]])), ...others };
  const manifest = { type: "module", private: true, dependencies };
  writeFileSync(join(directory, "package.json"), JSON.stringify(manifest, null, 2));
  writeFileSync(
    join(directory, "pnpm-workspace.yaml"),
    `pmOnFail: ignore\noverrides: ${JSON.stringify(urls)}\nallowBuilds: {}\n`,
  );
  const install = ["install", "--prefer-offline", "--no-frozen-lockfile"];
  run(`${names.join(", ")}: installed`, directory, "pnpm", install);
}

/** Type-checks files under both module resolutions. `platform` selects the ambient types. */
function typeCheck(what, cwd, files, platform = WITH_NODE) {
  for (const [name, resolution] of Object.entries(RESOLUTIONS)) {
    const compilerOptions = {
      ...resolution,
      target: "es2025",
      ...platform,
      strict: true,
      exactOptionalPropertyTypes: true,
      skipLibCheck: false,
      noEmit: true,
    };
    const config = `tsconfig.${name}.json`;
    writeFileSync(join(cwd, config), JSON.stringify({ compilerOptions, files }));
    run(`${what} type-checks under ${name}`, cwd, process.execPath, [TSC, "-p", config]);
  }
}

/** Checks the client's transport on Node and Bun. */
function tryRuntimes(cwd) {
  const files = ["cert.pem", "key.pem"];
  const key = [
    "-newkey",
    "ec",
    "-pkeyopt",
    "ec_paramgen_curve:P-256",
    "-nodes",
    "-out",
    files[0],
    "-keyout",
    files[1],
  ];
  const subject = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"];
  run("a certificate is generated", cwd, "openssl", ["req", "-x509", ...key, ...subject]);
  cpSync(join(import.meta.dirname, "client-runtime.mjs"), join(cwd, "client-runtime.mjs"));
  for (const [name, runtime] of Object.entries({
    Node: process.execPath,
    Bun: BUN,
  })) {
    if (runtime !== undefined)
      run(`the client works on ${name}`, cwd, runtime, ["client-runtime.mjs", ...files]);
  }
}

const directory = mkdtempSync(join(tmpdir(), "kv-consumer-"));
try {
  const tarballs = packAll(ROOT, directory);
  for (const [name, file] of Object.entries(tarballs)) {
    const wrong = unexpectedFiles(ROOT, name, file);
    report(
      `${name}: packed with what it needs, and nothing else`,
      wrong.length === 0 ? null : wrong.join(", "),
    );
  }

  const project = join(directory, "project");
  // The installation page tells users of pnpm to add zod for the examples.
  const { zod } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")).dependencies;
  createProject(project, Object.keys(tarballs), tarballs, { zod });
  const templates = readdirSync(join(import.meta.dirname, "consumer"));
  for (const file of templates) {
    const template = readFileSync(join(import.meta.dirname, "consumer", file), "utf8");
    writeFileSync(join(project, file), fill(template, join(project, "node_modules")));
  }
  typeCheck("every example", project, templates);
  const programs = globSync("packages/*/examples/*.mts", { cwd: ROOT });
  for (const program of programs) cpSync(join(ROOT, program), join(project, basename(program)));
  typeCheck(
    "every program to start from",
    project,
    programs.map((program) => basename(program)),
  );
  for (const file of templates) {
    const prints = PRINTS[file];
    if (prints === undefined) throw new Error(`nothing says what ${file} prints`);
    run(`the example ${file} runs`, project, process.execPath, ["--test-reporter=spec", file], prints);
  }

  const alone = join(directory, "alone");
  createProject(alone, ["@kv/client"], tarballs);
  writeFileSync(join(alone, "alone.ts"), ALONE);
  typeCheck("the client alone", alone, ["alone.ts"]);
  run("the client alone is loaded", alone, process.execPath, ["alone.ts"]);
  tryRuntimes(alone);
  const hasServer = readdirSync(join(alone, "node_modules/.pnpm")).some((name) =>
    name.startsWith("@kv+server"),
  );
  report("the client alone brings no server", hasServer ? "node_modules has @kv/server" : null);

  const replica = join(directory, "replica");
  createProject(replica, ["@kv/replica"], tarballs);
  cpSync(join(project, "replica.ts"), join(replica, "replica.ts"));
  typeCheck("the replica alone", replica, ["replica.ts"]);
  run("the replica alone runs", replica, process.execPath, ["replica.ts"], PRINTS["replica.ts"]);
  const extra = readdirSync(join(replica, "node_modules/.pnpm")).find((name) =>
    /^@kv\+(server|store)/.test(name),
  );
  report("the replica brings no server or store", extra === undefined ? null : `node_modules has ${extra}`);

  const core = join(directory, "core");
  createProject(core, ["@kv/raft"], tarballs);
  const template = readFileSync(join(import.meta.dirname, "consumer/raft.ts"), "utf8");
  writeFileSync(join(core, "raft.ts"), fill(template, join(core, "node_modules")));
  writeFileSync(join(core, "simulation.mjs"), SIMULATION);
  typeCheck("raft alone", core, ["raft.ts"], BROWSER);
  const simulated = run("a simulation runs", core, process.execPath, ["simulation.mjs"], /"violation":null/);
  if (BUN !== undefined) {
    run("the example of raft runs under Bun", core, BUN, ["raft.ts"], PRINTS["raft.ts"]);
    const other = run("the simulation runs under Bun", core, BUN, ["simulation.mjs"]);
    report("it is the same there", other === simulated ? null : "the events differ");
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}
process.stdout.write(`${passed} passed, ${failed} failed\n`);
if (failed > 0) process.exitCode = 1;
