// Carries out the `console` blocks of documents, as a reader would type them.
//
//   $ kvctl set /a 1         a command on the only machine; what follows is what it prints
//   a$ kvd --name a …        a server in the foreground of machine a: it goes on running
//   a2$ kvctl backup …       a command in a second terminal there
//   abc$ kvd                 the same on each of three machines
//   ^C                       ends what runs where the last command was typed
//
// Addresses of the examples (10.0.0.1 and so on, and another one for localhost) are loopback addresses of this run alone, and their
// files are below a directory of its own: /etc is common to the machines, /var/lib belongs to each. `…` in an
// output stands for anything; indexes and ids are not compared.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import process from "node:process";
import { ROOT } from "./documents.mjs";

const PATIENCE_MS = 120_000;
const IS_READY =
  /published (?:\{Name:|local member to cluster)|proxy: listening for client requests|serving the v3 keys/;

/** What a machine that does much else needs; readers have the defaults. */
const MORE_TIME = "--timeout 30s --total-timeout 120s";

/** The last part of its address: who listens at 10.0.0.1 alone is not found there. */
const LOCALHOST = 250;

let terminalCount = 0;

/** The commands of one page, one after the other. Dispose of it to end its servers and remove its files. */
export class Terminal {
  #directory = mkdtempSync(join(tmpdir(), "kv-docs-"));
  #network = `127.${100 + (terminalCount++ % 100)}.${process.pid % 256}.`;
  #servers = new Map();

  constructor() {
    for (const folder of ["bin", "etc/kvd"]) mkdirSync(join(this.#directory, folder), { recursive: true });
    this.#install("kvd", "");
    this.#install("kvctl", MORE_TIME);
    writeFileSync(join(this.#directory, ".curlrc"), "silent\nshow-error\n");
  }

  /** @throws {Error} that shows the command, when it fails or prints something else than the page says. */
  async run(block) {
    for (const { machines, isBeside, command, output } of stepsOf(block)) {
      for (const machine of machines) {
        const step = { machine, isBeside, command, output };
        if (command === "^C") await this.#interrupt(step);
        else if (/^(?:kvd|etcd)( |$)/.test(command)) await this.#serve(step);
        else await this.#execute(step);
      }
    }
  }

  /** Runs a program that uses `@kv/client`. @throws {Error} with what it printed, when it fails. */
  async runProgram(source) {
    // Inside of the package its own name leads to it.
    const folder = join(ROOT, "packages/client/test-results");
    const path = join(folder, `${basename(this.#directory)}.ts`);
    mkdirSync(folder, { recursive: true });
    writeFileSync(path, this.#asRun(source, ""));
    try {
      await this.#execute({ machine: "", command: `node ${path}`, output: [] });
    } finally {
      rmSync(path);
    }
  }

  async [Symbol.asyncDispose]() {
    for (const server of this.#servers.values()) await server.end("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** A server stays in the foreground of its machine. Lines below the command are looked for in its log. */
  async #serve({ machine, command, output }) {
    await this.#prompt(machine, command);
    const server = new Server(command, this.#spawn(machine, `exec ${command}`));
    this.#servers.set(machine, server);
    for (const line of output.filter((expected) => expected.trim() !== "…")) {
      await server.until((log) => patternOf(line).test(this.#asWritten(log, machine)), line);
    }
  }

  async #execute({ machine, isBeside, command, output }) {
    if (!isBeside) await this.#prompt(machine, command);
    for (const server of this.#servers.values())
      await server.until((log) => IS_READY.test(log), "being ready");
    const keep = `status=$?\nexport -p >"$KV_ENV"; echo "cd '$PWD'" >>"$KV_ENV"\nexit $status`;
    const child = this.#spawn(machine, `${command}\n${keep}`);
    let printed = "";
    child.stdout.setEncoding("utf8").on("data", (text) => (printed += text));
    const [status] = await once(child, "close");
    const actual = this.#asWritten(printed, machine).trimEnd();
    const isRight = output.length === 0 ? status === 0 : patternOf(output.join("\n"), true).test(actual);
    if (!isRight) throw new Error(`${command}\nended with ${status} and printed\n${actual}`);
  }

  async #interrupt({ machine }) {
    const server = this.#servers.get(machine);
    if (server === undefined) throw new Error(`no server runs on machine ${machine}`);
    await server.end("SIGINT");
    this.#servers.delete(machine);
  }

  /** A machine takes the next command when its server has ended, if need be by itself. */
  async #prompt(machine, command) {
    await this.#servers.get(machine)?.ended(`its end, before ${command}`);
    this.#servers.delete(machine);
  }

  #install(program, flags) {
    const path = join(this.#directory, "bin", program);
    const main = join(ROOT, "apps", program, "dist/main.js");
    writeFileSync(path, `#!/bin/sh\nexec "${process.execPath}" "${main}" ${flags} "$@"\n`);
    chmodSync(path, 0o755);
  }

  #spawn(machine, command) {
    const home = join(this.#directory, `machine-${machine}`);
    mkdirSync(join(home, "var/lib"), { recursive: true });
    const own = Object.entries(process.env).filter(([name]) => !/^ETCD|_proxy$/i.test(name));
    const env = {
      ...Object.fromEntries(own),
      CURL_HOME: this.#directory,
      ETCDCTL_ENDPOINTS: `http://${this.#network}${LOCALHOST}:2379`, // as kvctl's own default
      PATH: `${join(this.#directory, "bin")}${delimiter}${process.env.PATH}`,
      KV_ENV: join(home, ".env"), // variables and working directory, kept from command to command
    };
    const script = `exec 2>&1; [ -f "$KV_ENV" ] && . "$KV_ENV"\n${this.#asRun(command, machine)}`;
    return spawn("bash", ["-c", script], { cwd: home, env, stdio: ["ignore", "pipe", "inherit"] });
  }

  #asRun(text, machine) {
    return text
      .replaceAll("10.0.0.", this.#network)
      .replaceAll(/localhost|127\.0\.0\.1/g, this.#network + LOCALHOST)
      .replaceAll(/(?<![\w.])\/var\/lib\//g, `${this.#directory}/machine-${machine}/var/lib/`)
      .replaceAll(/(?<![\w.])\/etc\/kvd/g, `${this.#directory}/etc/kvd`);
  }

  #asWritten(text, machine) {
    return text
      .replaceAll(this.#network + LOCALHOST, "localhost")
      .replaceAll(this.#network, "10.0.0.")
      .replaceAll(`${this.#directory}/machine-${machine}`, "")
      .replaceAll(this.#directory, "");
  }
}

/** A server in the foreground of a machine, and its log. */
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

  /** Waits until the log is as wanted. A server that has ended writes no more. */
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
    const tooLate = AbortSignal.timeout(PATIENCE_MS);
    tooLate.addEventListener("abort", () => this.#wake(), { once: true });
    while (!holds()) {
      if (tooLate.aborted) throw this.#missing(what);
      await this.#changed.promise;
    }
  }

  #wake() {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }

  #missing(what) {
    return new Error(`${this.#command}\ndid not come to ${what}:\n${this.#log}`);
  }
}

/** Splits a block at its prompts; a command goes on behind a backslash, and in lines that begin with `> `. */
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
      steps.push({ machines, isBeside: prompt[2] !== "", command: prompt[3], output: [] });
    } else if (line === "^C") steps.push({ machines, command: line, output: [] });
    else if (last === undefined) throw new Error(`a console block begins with a prompt, not with ${line}`);
    else last.output.push(line);
    isOpen = line.endsWith("\\") && (isOpen || prompt !== null || line.startsWith("> "));
  }
  return steps;
}

/** What a page shows, as a pattern for what was printed. */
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
