// Runs the `console` blocks in the docs as a reader would type them.
//
//   $ kvctl set /a 1         a command on the only machine, followed by its expected output
//   a$ kvd --name a …        a server in the foreground on machine a; it keeps running
//   a2$ kvctl backup …       a command in a second terminal on machine a
//   $ kvctl … & echo $! >F   a background job, which must redirect its output; it keeps running
//   abc$ kvd                 the same command on each of three machines
//   a$ npm start             kvd as a first `npm start` runs it; smoke.mjs tests the script itself
//   ^C                       interrupts the server on the previous command's machines
//
// Example addresses (10.0.0.x and localhost) map to loopback addresses unique to this run, and files go to a
// temporary directory. Each machine has its own /etc/kvd and /var. In expected output, `…` matches anything.
// Indexes and IDs are not compared. At a password prompt, the reader types `correct-horse`.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import process from "node:process";
import { ROOT } from "../checks/documents.mjs";

const TIMEOUT_MS = 120_000;
const IS_READY =
  /published (?:\{Name:|local member to cluster)|proxy: listening for client requests|serving the v3 keys|cluster is ready/;

/** Longer kvctl timeouts for loaded machines. Readers use the defaults. */
const MORE_TIME = "--timeout 30s --total-timeout 120s";

/**
 * The last octet of localhost's address. It differs from 10.0.0.1, so a server bound only there is
 * unreachable on localhost.
 */
const LOCALHOST = 250;

/**
 * Stands in for `scp FILE… HOST:DIRECTORY` on the admin machine. Paths on the command line and in the files were
 * mapped to the admin machine, so it maps them to the host.
 */
const LOCAL_SCP = `#!/bin/bash
target=\${!#}
host=\${target%%:*} names=(- a b c d)
map="s|/machine-/|/machine-\${names[\${host##*.}]}/|g"
folder=$(sed "$map" <<<"\${target#*:}")
mkdir -p "$folder"
for file in "\${@:1:$#-1}"; do (umask 077; sed "$map" "$file" >"$folder/\${file##*/}") || exit; done
`;

let terminalCount = 0;

/** Runs the commands of one page in order. Disposing of it kills its servers and removes its files. */
export class Terminal {
  #directory = mkdtempSync(join(tmpdir(), "kv-docs-"));
  #network = `127.${100 + (terminalCount++ % 100)}.${process.pid % 256}.`;
  #servers = new Map();
  /** The process groups of background jobs. */
  #jobs = [];
  #bin;

  /** `bin` is a folder with installed programs, which replace those of the checkout. */
  constructor({ bin } = {}) {
    this.#bin = bin;
    mkdirSync(join(this.#directory, "bin"));
    symlinkSync(process.execPath, join(this.#directory, "bin/node"));
    this.#install("kvd", "");
    this.#install("kvctl", MORE_TIME);
    writeFileSync(join(this.#directory, "bin/scp"), LOCAL_SCP, { mode: 0o755 });
    writeFileSync(join(this.#directory, ".curlrc"), "silent\nshow-error\n");
  }

  /** @throws {Error} if a command fails or its output differs from the page. */
  async run(block) {
    for (const { machines, isSecondTerminal, command, output } of stepsOf(block)) {
      for (const machine of machines) {
        const step = { machine, isSecondTerminal, command, output };
        if (command === "^C") await this.#interrupt(step);
        else if (command === "npm start") await this.#serve({ ...step, command: `kvd ${DEFAULT_URLS}` });
        else if (/^(?:kvd|etcd)( |$)/.test(command)) await this.#serve(step);
        else await this.#execute(step);
      }
    }
  }

  /**
   * Runs a program that imports `@kv/client`, or `kv/client` as a git install names it.
   * @throws {Error} with the program's output, if it fails.
   */
  async runProgram(source, { extension = "ts" } = {}) {
    // Inside the package, the import of its own name resolves.
    const folder = join(ROOT, "packages/client/test-results");
    const path = join(folder, `${basename(this.#directory)}.${extension}`);
    mkdirSync(folder, { recursive: true });
    writeFileSync(path, this.#asRun(source.replaceAll('"kv/client', '"@kv/client'), ""));
    try {
      await this.#execute({ machine: "", command: `node ${path}`, output: [] });
    } finally {
      rmSync(path);
    }
  }

  /** Saves a file in the directory where the prompt `$` starts. */
  save(name, content) {
    writeFileSync(join(this.#home(""), name), this.#asRun(content, ""));
  }

  async [Symbol.asyncDispose]() {
    for (const group of this.#jobs) terminateGroup(group);
    for (const server of this.#servers.values()) await server.end("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Starts a server in the machine's foreground and waits for the expected lines in its log output. */
  async #serve({ machine, command, output }) {
    await this.#prompt(machine, command);
    const server = new Server(command, this.#spawn(machine, `exec ${withDevUrls(command)}`));
    this.#servers.set(machine, server);
    for (const line of output.filter((expected) => expected.trim() !== "…")) {
      await server.until((log) => patternOf(line).test(this.#asWritten(log, machine)), line);
    }
  }

  async #execute({ machine, isSecondTerminal, command, output }) {
    if (!isSecondTerminal) await this.#prompt(machine, command);
    for (const server of this.#servers.values()) await server.until((log) => IS_READY.test(log), "readiness");
    const keep = `status=$?\nexport -p >"$KV_ENV"; echo "cd '$PWD'" >>"$KV_ENV"\nexit $status`;
    const typing = output.some((line) => /password: /i.test(line)) ? "exec <<<correct-horse\n" : "";
    const isJob = command.includes("& echo $!");
    const child = this.#spawn(machine, `${typing}${command}\n${keep}`, { detached: isJob });
    if (isJob) this.#jobs.push(child.pid);
    let printed = "";
    child.stdout.setEncoding("utf8").on("data", (text) => (printed += text));
    const [status] = await once(child, "close");
    const actual = this.#asWritten(printed, machine).trimEnd();
    const isRight = output.length === 0 ? status === 0 : patternOf(output.join("\n"), true).test(actual);
    if (!isRight) throw new Error(`${command}\nexited with ${status} and printed\n${actual}`);
  }

  async #interrupt({ machine }) {
    const server = this.#servers.get(machine);
    if (server === undefined) throw new Error(`no server runs on machine ${machine}`);
    await server.end("SIGINT");
    this.#servers.delete(machine);
  }

  /** Waits for the machine's foreground server to exit, so that the next command can run. */
  async #prompt(machine, command) {
    await this.#servers.get(machine)?.ended(`exit before ${command}`);
    this.#servers.delete(machine);
  }

  #install(program, flags) {
    const path = join(this.#directory, "bin", program);
    const main =
      this.#bin === undefined ? join(ROOT, "apps", program, "dist/main.js") : join(this.#bin, program);
    writeFileSync(path, `#!/bin/sh\nexec "${process.execPath}" "${main}" ${flags} "$@"\n`, { mode: 0o755 });
  }

  #home(machine) {
    const home = join(this.#directory, `machine-${machine}`);
    for (const folder of ["var/lib", "etc/kvd"]) mkdirSync(join(home, folder), { recursive: true });
    return home;
  }

  #spawn(machine, command, { detached = false } = {}) {
    const home = this.#home(machine);
    const own = Object.entries(process.env).filter(([name]) => !/^ETCD|_proxy$/i.test(name));
    const env = {
      ...Object.fromEntries(own),
      CURL_HOME: this.#directory,
      ETCDCTL_ENDPOINTS: `http://${this.#network}${LOCALHOST}:2379`, // equivalent to kvctl's default
      PATH: `${join(this.#directory, "bin")}${delimiter}${process.env.PATH}`,
      KV_ENV: join(home, ".env"), // persists variables and cwd between commands
    };
    const script = `exec 2>&1; [ -f "$KV_ENV" ] && . "$KV_ENV"\n${this.#asRun(command, machine)}`;
    return spawn("bash", ["-c", script], { cwd: home, env, detached, stdio: ["ignore", "pipe", "inherit"] });
  }

  #asRun(text, machine) {
    return text
      .replaceAll("10.0.0.", this.#network)
      .replaceAll(/localhost|127\.0\.0\.1/g, this.#network + LOCALHOST)
      .replaceAll(
        /(?<![\w.])\/(var\/lib\/|var\/backups\/|etc\/kvd)/g,
        `${this.#directory}/machine-${machine}/$1`,
      )
      .replaceAll(/(?<![\w.])\/mnt\/backups/g, `${this.#directory}/mnt/backups`);
  }

  #asWritten(text, machine) {
    return text
      .replaceAll(this.#network + LOCALHOST, "localhost")
      .replaceAll(this.#network, "10.0.0.")
      .replaceAll(`${this.#directory}/machine-${machine}`, "")
      .replaceAll(this.#directory, "");
  }
}

/** A foreground server process and its log output. */
class Server {
  #command;
  #child;
  #log = "";
  #closed;
  #changed = Promise.withResolvers();

  constructor(command, child) {
    this.#command = command;
    this.#child = child;
    this.#closed = once(child, "close").then(() => this.#wake());
    child.stdout.setEncoding("utf8").on("data", (text) => {
      this.#log += text;
      this.#wake();
    });
  }

  /** Waits until the log output satisfies `holds`. Throws if the server exits first. */
  async until(holds, what) {
    await this.#wait(() => holds(this.#log) || !this.#isRunning, what);
    if (!holds(this.#log)) throw this.#missing(what);
  }

  async ended(what) {
    await this.#wait(() => !this.#isRunning, what);
  }

  async end(signal) {
    this.#child.kill(signal);
    await this.#closed;
  }

  get #isRunning() {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  async #wait(holds, what) {
    const deadline = AbortSignal.timeout(TIMEOUT_MS);
    deadline.addEventListener("abort", () => this.#wake(), { once: true });
    while (!holds()) {
      if (deadline.aborted) throw this.#missing(what);
      await this.#changed.promise;
    }
  }

  #wake() {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  #missing(what) {
    return new Error(`${this.#command}\ndid not reach ${what}:\n${this.#log}`);
  }
}

/** Sends SIGTERM, so that `kvctl register` also stops its command. The page may have stopped the job already. */
function terminateGroup(group) {
  try {
    process.kill(-group, "SIGTERM");
  } catch (error) {
    if (error.code !== "ESRCH") throw error;
  }
}

/** The flags that spell out kvd's default URLs, so that they are mapped to this run's addresses. */
export const DEFAULT_URLS = `--listen-client-urls http://localhost:2379 --advertise-client-urls http://localhost:2379 \\
  --listen-peer-urls http://localhost:2380 --initial-advertise-peer-urls http://localhost:2380 \\
  --initial-cluster default=http://localhost:2380`;

/** Spells out the default URLs of `kvd --dev`, so that they are mapped to this run's addresses. */
function withDevUrls(command) {
  const match = /^kvd --dev(?:=(\d))?$/.exec(command);
  if (match === null) return command;
  const urls = Array.from({ length: Number(match[1] ?? 1) }, (_, i) => `http://localhost:${2379 + 10 * i}`);
  return `${command} --listen-client-urls ${urls.join(",")}`;
}

/** Splits a block at its prompts. A command continues after a backslash and on lines that start with `> `. */
function stepsOf(block) {
  const steps = [];
  let machines = [""];
  let isOpen = false;
  for (const line of block.trimEnd().split("\n")) {
    const prompt = /^([a-z]*)(2?)\$ (.*)$/.exec(line);
    const last = steps.at(-1);
    if (isOpen || line.startsWith("> ")) last.command += `\n${line.replace(/^> /, "")}`;
    else if (prompt !== null) {
      machines = prompt[1] === "" ? [""] : prompt[1].split("");
      steps.push({ machines, isSecondTerminal: prompt[2] !== "", command: prompt[3], output: [] });
    } else if (line === "^C") steps.push({ machines, command: line, output: [] });
    else if (last === undefined) throw new Error(`a console block must start with a prompt, got: ${line}`);
    else last.output.push(line);
    isOpen = line.endsWith("\\") && (isOpen || prompt !== null || line.startsWith("> "));
  }
  return steps;
}

/** Converts a page's expected output to a regular expression. */
function patternOf(expected, isWhole = false) {
  const pattern = expected
    .trimEnd()
    .replaceAll("127.0.0.1", "localhost")
    .replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)
    .replaceAll(/(Index"?: ?)\d+/gi, String.raw`$1\d+`)
    .replaceAll(/\b[0-9a-f]{13,16}\b/g, "[0-9a-f]{8,16}")
    .replaceAll("…", "[^]*?");
  return new RegExp(isWhole ? `^${pattern}$` : pattern);
}
