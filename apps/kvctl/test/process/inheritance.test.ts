// Runs a probe directly and under each command that starts programs, and compares what it has inherited.

import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KVCTL } from "../../../../testing/harness/holders.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";
import { hasTerminal } from "../harness/kvctl-process.ts";

const [NODE, MAIN, ...TIMEOUTS] = KVCTL;
/** The variable can name a single executable. */
const PROGRAMS = [`${NODE} ${MAIN}`, process.env["KV_SECOND_KVCTL"]].filter(
  (program) => program !== undefined,
);

/** Describes itself in the file `before`, and again in `after` once `go` exists. Perl changes nothing but SIGFPE. */
const PROBE = String.raw`
  exit if -e "before";
  sub slurp { open my $file, "<", $_[0] or die "$_[0]: $!"; local $/; <$file> }
  sub describe {
    my @fds = grep { -e "/proc/$$/fd/$_" } 0 .. 255;
    my @lines = map { "fd $_: " . (slurp("/proc/$$/fdinfo/$_") =~ /flags:\s*(\d+)/)[0] } @fds;
    push @lines, slurp("/proc/$$/status") =~ /^((?:SigBlk|SigIgn|Umask).*)/mg, split /\n/, slurp("/proc/$$/limits");
    push @lines, "terminal: " . qx(stty -g <&2) if -t STDERR;
    push @lines, sort map { "variable " . s/([^ -~])/sprintf "<%x>", ord $1/ger } split /\0/, slurp("/proc/$$/environ");
    open my $out, ">", "partial"; print $out join "\n", @lines; close $out;
    rename "partial", $_[0];
  }
  describe("before");
  select undef, undef, undef, 0.05 until -e "go";
  describe("after");`;
const PROBE_ARGV = "perl ../probe.pl";
/** The variables that kvctl is asked to set, and the shell's name for the program. */
const EXPECTED_VARIABLES = /^variable (?:_|KEY|KV_FENCING_TOKEN|KV_DIR|KV_INDEX|ETCD_WATCH_\w+)=/;

/** Each command, with a command line that should give the probe the same state. */
const HOOK = `sh -c 'exec ${PROBE_ARGV}'`;
const COMMANDS = {
  exec: [`exec /app -- ${PROBE_ARGV}`, PROBE_ARGV],
  lock: [`lock --ttl=30 $PWD -- ${PROBE_ARGV}`, PROBE_ARGV],
  register: [`register --ttl=30 $PWD v -- ${PROBE_ARGV}`, PROBE_ARGV],
  "exec-watch": [`exec-watch --resume --after-index=1 /app/KEY -- ${PROBE_ARGV}`, `${PROBE_ARGV} </dev/null`],
  "register --check-cmd": [
    `register --ttl=600 --check-cmd 'exec ${PROBE_ARGV}' $PWD v`,
    `${HOOK} </dev/null 1<>/dev/null 2<>/dev/null`,
  ],
  "pull --check-cmd": [
    `pull /app --to out --watch --cmd-timeout=1h --check-cmd 'exec ${PROBE_ARGV}'`,
    `${HOOK} </dev/null`,
  ],
  "pull --reload-cmd": [
    `pull /app --to out --watch --cmd-timeout=1h --reload-cmd 'exec ${PROBE_ARGV}'`,
    `${HOOK} </dev/null`,
  ],
} as const;

/** Scripts that call "$@". Node.js gives a child sockets as its standard streams. */
const CALLERS = {
  "sockets and no special state": '"$@"',
  "pipes, a limit, an ignored SIGHUP and unusual variables": String.raw`
    ulimit -n 321; umask 027; trap '' HUP; export PS4=x SPACES=' a  "b" $c \n'
    export RAW="$(printf "$(printf '\\%o' $(seq 255))")"$'\\c%s\n'
    exported() { :; }; export -f exported
    "$@" < <(:) > >(cat) 2>&1`,
  "extra descriptors and a non-blocking pipe": `
    exec 3</dev/null 40>>log > >(cat)
    perl -MFcntl -e 'fcntl STDOUT, F_SETFL, O_NONBLOCK'; "$@"`,
  "a terminal and a password prompt": 'stty -ixon intr ^G; export ETCDCTL_USERNAME=root; "$@"',
} as const;

let member: Member;

beforeAll(async () => {
  member = await startSingle();
  for (const value of ["first", "second"]) await put(member.clientUrl, "/app/KEY", value);
  writeFileSync(join(member.dir, "probe.pl"), PROBE);
});
afterAll(() => member[Symbol.asyncDispose]());

/** Runs a command line from a caller, and returns the probe's two descriptions. `meanwhile` runs between them. */
async function observe(
  caller: keyof typeof CALLERS,
  line: string,
  meanwhile?: () => Promise<void>,
): Promise<string[][]> {
  const cwd = mkdtempSync(join(member.dir, "run-"));
  const isOnTerminal = caller.includes("terminal");
  const script = `
    ulimit -Sn hard
    for fd in $(ls /proc/$$/fd); do ((fd < 3 || fd == 255)) || eval "exec $fd>&-"; done
    echo $$ >group; run() { ${line}; }; set -- run
    ${CALLERS[caller]}; exit`;
  writeFileSync(join(cwd, "caller.sh"), script);
  const [file, ...words] = isOnTerminal
    ? ["script", "-qec", "exec bash caller.sh", "/dev/null"]
    : ["bash", "caller.sh"];
  const child = spawn(file, words, {
    cwd,
    detached: true,
    env: { PATH: process.env["PATH"], NODE_DISABLE_COMPILE_CACHE: "1" },
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (output += String(chunk)));
  const description = (name: string): Promise<string[]> =>
    until(name, () => {
      if (output.endsWith("Password: ")) {
        output = "";
        child.stdin.write("secret\r");
      }
      if (!existsSync(join(cwd, name))) throw new Error(output);
      const lines = readFileSync(join(cwd, name), "latin1").split("\n");
      return lines.filter((text) => !EXPECTED_VARIABLES.test(text)).map((text) => text.replace(cwd, "."));
    });
  try {
    const before = await description("before");
    await meanwhile?.();
    writeFileSync(join(cwd, "go"), "");
    return [before, await description("after")];
  } finally {
    writeFileSync(join(cwd, "go"), "");
    // The shell's `kill` tolerates a group that has already exited.
    spawn("bash", ["-c", "kill -KILL -- -$(<group)"], { cwd, stdio: "ignore" });
  }
}

describe.concurrent.each(PROGRAMS)("%s", (program) => {
  describe.concurrent.each(Object.keys(CALLERS) as (keyof typeof CALLERS)[])("called with %s", (caller) => {
    const check = test.runIf(!caller.includes("terminal") || hasTerminal());

    check.each(Object.entries(COMMANDS))("%s", async (name, [words, equivalent]) => {
      await using relay = await Relay.to(member.clientUrl);
      const kvctl = `${program} ${TIMEOUTS.join(" ")} --no-sync --endpoints ${relay.url}`;

      const direct = await observe(caller, equivalent);
      const observed = await observe(caller, `${kvctl} ${words}`, async () => {
        if (name === "exec" || name === "register --check-cmd") return; // they have no connection now
        if (!/^(sockets|pipes)/.test(caller)) return; // a reconnect takes until the next heartbeat
        await until("a connection", () => relay.isInUse || null);
        relay.cut();
        await until("the disconnection", () => !relay.isInUse || null);
        relay.heal();
        await until("a new connection", () => relay.isInUse || null);
      });

      expect(observed).toStrictEqual(direct);
    });
  });
});

const execLine = (): string => `${KVCTL.join(" ")} --endpoints ${member.clientUrl} exec /app --`;

test.concurrent.each(["dash", "bash"])(
  "the manual's commands set a limit and ignore a signal under %s",
  async (shell) => {
    const command = `prlimit --nofile=300: env --ignore-signal=INT grep -hE "files|SigIgn" /proc/self/limits /proc/self/status`;

    expect(await outputOf(shell, ["-c", `${execLine()} ${command}; exit`])).toMatch(
      /files +300 [^]*SigIgn:\s+0+2\n$/,
    );
  },
);

const OWN_MOUNTS = ["--user", "--map-root-user", "--mount"];

test.runIf(isInstalled("unshare", [...OWN_MOUNTS, "true"]))(
  "a variable that is no shell name survives on a system whose env lacks -S",
  async () => {
    const script = String.raw`
      cd "$0" && cp /usr/bin/env real-env && printf '#!/bin/sh\n[ "$1" != -S ]' >old-env && chmod +x old-env &&
      mount --bind old-env /usr/bin/env &&
      ./real-env discovery.type=single bash -c 'trap "" HUP; "$@" -- printenv discovery.type; exit' - "$@"`;
    const kvctl = [...KVCTL, "--endpoints", member.clientUrl, "lock", "/old-env"];

    expect(await outputOf("unshare", [...OWN_MOUNTS, "sh", "-c", script, member.dir, ...kvctl])).toBe(
      "single\n",
    );
  },
);
