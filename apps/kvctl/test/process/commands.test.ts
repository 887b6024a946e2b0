// Checks that a command behaves under `lock`, `register` and `exec` as it does without kvctl.

import { spawnSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { KVCTL, isRunning, printed, startKvctl } from "../../../../testing/harness/holders.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";
import { hasTerminal, onTerminal } from "../harness/kvctl-process.ts";

/** Closes the shell's copies of any descriptors that the test runner has inherited. */
const CLOSE_INHERITED = 'for fd in $(ls /proc/$$/fd); do ((fd < 3)) || eval "exec $fd>&-"; done';

let member: Member;

beforeAll(async () => {
  member = await startSingle();
  const keys = {
    "a/db/host": "first",
    "a/ENV": "production",
    "b/db-host": "$(x) 'é'\n",
    "code/PYTHONPATH": "/x",
  };
  for (const [key, value] of Object.entries(keys)) await put(member.clientUrl, `/${key}`, value);
  await put(member.clientUrl, "/large/value", "x".repeat(140_000));
});
afterAll(() => member[Symbol.asyncDispose]());

/** Runs `script` under kvctl, from a shell that first runs `setup`. */
function start(words: string, script: string, setup = ":"): ServerProcess {
  const argv = [...KVCTL, "--endpoints", member.clientUrl, ...words.split(" "), "--", "sh", "-c", script];
  return new ServerProcess(argv, {
    command: ["bash", "-c", `${CLOSE_INHERITED}; ${setup}; exec "$@"`, "bash"],
    cwd: member.dir,
  });
}

function isSuspended(pid: number): boolean {
  return readFileSync(`/proc/${pid}/stat`, "latin1").includes(") T ");
}

function childrenOf(pid: number): number[] {
  const lists = readdirSync(`/proc/${pid}/task`).map((id) =>
    readFileSync(`/proc/${pid}/task/${id}/children`, "latin1"),
  );
  return lists.join(" ").match(/\d+/g)?.map(Number) ?? [];
}

function treeOf(pid: number): number[] {
  return [pid, ...childrenOf(pid).flatMap(treeOf)];
}

/** A command and its worker that report each SIGTERM and SIGUSR1. After SIGUSR2, both exit. */
const COUNTER = `exec perl -e '
  $| = 1; $name = "command"; $SIG{TERM} = sub { print "$name\\n" };
  $SIG{USR1} = sub { print "forwarded\\n" };
  $SIG{USR2} = sub { kill USR2, $worker if $worker; wait; exit };
  unless ($worker = fork) { $name = "worker"; print "started\\n" }
  select undef, undef, undef, 0.01 while 1'`;

describe.each(["lock /lock", "register /key v", "exec /a"])("%s", (words) => {
  test("passes exactly the inherited descriptors, and reports a real-time signal", async () => {
    const script = "ls /proc/$$/fd; cat <&3 >&9; [ $LISTEN_PID = $$ ] && kill -35 $$";
    await using kvctl = start(words, script, "export LISTEN_PID=$$; exec 3< <(echo piped) 9>copy 200>&1");

    expect(await kvctl.exit()).toMatchObject({ code: 163 });
    expect(kvctl.output).toBe("0\n1\n2\n200\n3\n9\n");
    expect(readFileSync(join(member.dir, "copy"), "utf8")).toBe("piped\n");
  });

  test("forwards signals to the command, and not to its worker", async () => {
    const traps = "trap 'echo reloaded' HUP; trap 'kill -KILL $!; wait $!; exit $?' TERM";
    await using kvctl = start(words, `${traps}; sleep 120 & echo started; wait; wait`, "exec 3>&1");
    await printed(kvctl, "started");

    kvctl.signal("SIGHUP");
    await printed(kvctl, "reloaded");

    expect(await kvctl.kill("SIGTERM")).toMatchObject({ code: 137 });
  });

  test.each<[string, (kvctl: number) => readonly number[], readonly string[]]>([
    ["kvctl", (pid) => [pid], ["command"]],
    ["kvctl's group", (pid) => [-pid], ["command", "worker"]],
    ["every process, as by systemd,", treeOf, ["command", "worker"]],
  ])(
    "SIGTERM to %s arrives once, and only where it would without kvctl",
    async (_, targetsOf, recipients) => {
      await using kvctl = start(words, COUNTER, 'exec 3>&1; set -- setsid "$@"');
      await printed(kvctl, "started");
      // The command can print before its parent notes the start. Until then, kvctl forwards every signal.
      kvctl.signal("SIGUSR1");
      await printed(kvctl, "forwarded");

      // kvctl comes last, so that a slow test cannot spread one delivery over more time than kvctl allows.
      for (const target of targetsOf(kvctl.pid).toSorted(
        (a, b) => Number(a === kvctl.pid) - Number(b === kvctl.pid),
      ))
        process.kill(target, "SIGTERM");
      for (const name of recipients) await printed(kvctl, name);
      await kvctl.kill("SIGUSR2");

      expect(kvctl.output.match(/command|worker/g)?.toSorted()).toStrictEqual(recipients);
    },
  );

  test("SIGTERM to kvctl and its children, as by pkill -P, is not lost", async () => {
    await using kvctl = start(words, "echo started; exec sleep 600", "exec 3>&1");
    await printed(kvctl, "started");

    spawnSync("bash", ["-c", `kill ${kvctl.pid} ${childrenOf(kvctl.pid).join(" ")}`]);

    expect(await kvctl.exit()).toMatchObject({ code: 143 });
  });

  test("timeout interrupts the step of a script that has a trap", async () => {
    const script = "trap 'echo cleaned; exit' TERM; sh -c 'echo started; exec sleep 600'";
    await using timeout = start(words, script, 'set -- timeout 1h "$@"');
    await printed(timeout, "started");

    expect([(await timeout.kill("SIGALRM")).code, timeout.output]).toStrictEqual([124, "started\ncleaned\n"]);
  });

  test("keeps the open-file limit that a wrapper has raised", async () => {
    const wrapper = `bash -c 'ulimit -Sn hard; exec "$@"' bash "$@"`;
    await using kvctl = start(words, "[ $(ulimit -Sn) = $(ulimit -Hn) ]", `ulimit -Sn 321; ${wrapper}; exit`);

    expect(await kvctl.exit()).toMatchObject({ code: 0 });
  });

  test("forwards signals that would otherwise kill kvctl", async () => {
    const names = ["ABRT", "PROF", "PWR", "VTALRM", "XCPU"] as const;
    const traps = names.map((name) => `trap 'echo ${name}' ${name}`).join("; ");
    await using kvctl = start(words, `${traps}; echo started; while :; do sleep 0.1; done`, "exec 3>&1");
    await printed(kvctl, "started");

    for (const name of names) kvctl.signal(`SIG${name}`);
    for (const name of names) await printed(kvctl, name);

    expect(await kvctl.kill("SIGTERM")).toMatchObject({ code: 143 });
  });

  test.each([":", "exec 3>&1"])("keeps ignoring SIGHUP if a wrapper script does, after %j", async (setup) => {
    const wrapper = `trap "" HUP; GROUP=$$ "$@"; exit $?`;
    const script = "kill -HUP -$GROUP; sleep 0.2; grep SigIgn /proc/$$/status";
    await using kvctl = start(words, script, `${setup}; set -- setsid sh -c '${wrapper}' sh "$@"`);

    expect([(await kvctl.exit()).code, kvctl.output]).toStrictEqual([0, "SigIgn:\t0000000000000001\n"]);
  });
});

test("under nohup, SIGHUP reaches only a command that handles it", async () => {
  const script = `process.on("SIGUSR2", () => { process.on("SIGHUP", () => process.exit(7)); console.log("handles") });
    setTimeout(() => {}, 120_000); console.log("started")`;
  await using kvctl = start(
    "lock /nohup",
    `exec ${process.execPath} -e '${script}'`,
    "trap '' HUP; exec 3>&1; set -- env _=nohup \"$@\"",
  );
  await printed(kvctl, "started");

  kvctl.signal("SIGHUP");
  await until(
    "the delivery",
    () => /^ShdPnd:\s*0+$/m.test(readFileSync(`/proc/${kvctl.pid}/status`, "latin1")) || null,
  );
  kvctl.signal("SIGUSR2");
  await printed(kvctl, "handles");

  expect(await kvctl.kill("SIGHUP")).toMatchObject({ code: 7 });
});

test("pull passes SIGTERM to its command's trap, and opens no debugger on SIGUSR1", async () => {
  const reload = "trap 'echo cleaned' TERM; sh -c 'echo started; exec sleep 600'";
  const kvctl = startKvctl(
    member.clientUrl,
    "pull",
    "/a",
    "--to",
    join(member.dir, "out"),
    "--reload-cmd",
    reload,
  );
  await printed(kvctl, "started");

  kvctl.signal("SIGUSR1");

  expect([(await kvctl.kill("SIGTERM")).code, kvctl.output]).toStrictEqual([143, "started\ncleaned\n"]);
  expect(kvctl.log).not.toMatch(/debugger|inspector/i);
});

test.runIf(hasTerminal())("lock leaves the terminal as its command has set it", async () => {
  const inner = `${KVCTL.join(" ")} --endpoints ${member.clientUrl} lock /modes -- stty -ixon; stty -a`;
  const { screen } = await onTerminal(
    [...KVCTL.slice(2), "--endpoints", member.clientUrl, "exec", "/a", "--", "sh", "-c", inner],
    {},
  );

  expect(screen).toContain("-ixon");
});

test("recognizes nohup by its output file after a wrapper script has replaced itself", async () => {
  await using kvctl = start("exec /a", "kill -HUP $$", "trap '' HUP; exec >nohup.out");

  expect(await kvctl.exit()).toMatchObject({ code: 0 });
});

test("exec as the parent is suspended, resumed and killed with its command", async () => {
  // Job control gives kvctl a process group that is not orphaned. The kernel would otherwise discard SIGTSTP.
  const setup = 'set -m; "$@" 3>&1 & exec sleep 120';
  await using shell = start("exec /a", "echo started $PPID $$; exec sleep 120", setup);
  const pids = await printed(shell, "started");
  const [kvctl = expect.unreachable()] = pids;

  process.kill(kvctl, "SIGTSTP");
  await until("both are suspended", () => pids.every(isSuspended) || null);
  process.kill(kvctl, "SIGCONT");
  await until("both are resumed", () => !pids.some(isSuspended) || null);
  expect(pids.map(isRunning)).toStrictEqual([true, true]);
  process.kill(kvctl, "SIGKILL");
  await until("both have exited", () => !pids.some(isRunning) || null);
});

test("if the command dies of SIGTERM, its steps stop too, also under timeout", async () => {
  await using kvctl = start(
    "lock /steps",
    "timeout 600 sh -c 'echo started $$; exec sleep 600 >&-'; :",
    "exec 2>/dev/null",
  );
  const [step = 0] = await printed(kvctl, "started");

  expect([(await kvctl.kill("SIGTERM")).code, isRunning(step)]).toStrictEqual([143, false]);
});

test("exec as the parent does not repeat a signal to its process group", async () => {
  const traps = "trap 'echo usr1' USR1; trap 'kill -USR1 0; echo sent' HUP; trap 'kill $!; exit' TERM";
  const script = `trap '' USR1; sleep 120 & ${traps}; echo started; until wait; do :; done`;
  await using kvctl = start("exec /a", script, 'exec 3>&1; set -- setsid "$@"');
  await printed(kvctl, "started");

  kvctl.signal("SIGHUP");
  await printed(kvctl, "sent");
  await kvctl.kill("SIGTERM");

  expect(kvctl.output.match(/usr1/g)).toHaveLength(1);
});

test("warns about orphans as PID 1", async () => {
  const preload = "Object.defineProperty(process, `pid`, { value: 1 })";
  await using kvctl = start(
    "lock /init",
    "true",
    `echo '${preload}' >pid.cjs; set -- "$1" -r ./pid.cjs "\${@:2}"`,
  );

  expect([(await kvctl.exit()).code, kvctl.log]).toStrictEqual([0, expect.stringContaining("use an init")]);
});

test("exec layers the directories over the environment, and the command replaces kvctl", async () => {
  const script = 'echo "$$ $ENV $KEPT $PYTHONPATH $db_host"; grep SigIgn /proc/$$/status';
  await using kvctl = start("exec /a b/ /code --allow-env PYTHONPATH", script, "export ENV=test KEPT=kept");

  await kvctl.exit();
  expect(kvctl.output).toBe(`${kvctl.pid} production kept /x $(x) 'é'\n\nSigIgn:\t0000000000000000\n`);
  expect(kvctl.log).toBe("");
});

test.each([
  ["/a /missing -- echo", 4, "Key not found"],
  ["/a/ENV -- echo", 1, "not a directory"],
  ["/code -- echo", 1, "--allow-env PYTHONPATH"],
  ["/large -- echo", 1, "128 KiB"],
  ["/a -- no-such-program", 127, "no-such-program"],
])("exec %s does not start the command", async (words, code, message) => {
  const kvctl = startKvctl(member.clientUrl, "exec", ...words.split(" "));

  expect([(await kvctl.exit()).code, kvctl.output]).toStrictEqual([code, ""]);
  expect(kvctl.log).toContain(message);
});

test("while kv is down, exec fails and lock --wait waits", async () => {
  await using relay = await Relay.to(member.clientUrl);
  relay.cut();
  await using exec = start(`--endpoints ${relay.url} exec /a`, "echo ran");
  await using lock = start(`--endpoints ${relay.url} --debug lock --wait 1h /late`, "echo ran");
  await Promise.all([exec.exit(), lock.logged(/start to sync.*start to sync/s)]);

  relay.heal();

  expect([(await exec.exit()).code, (await lock.exit()).code]).toStrictEqual([2, 0]);
  expect([exec.output, lock.output]).toStrictEqual(["", "ran\n"]);
});
