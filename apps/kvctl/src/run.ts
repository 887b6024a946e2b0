// Connects the program to the standard streams and exits with its exit code.

// This import comes first, because loading another module can open `process.stderr`.
import { standardError as stderr } from "./io/stderr.ts";
import { asTyped } from "./cli/raw-argv.ts";
import { ExitCode } from "./errors/exit-codes.ts";
import { isHangupIgnored } from "@kv/server/internal";
import { Printer } from "./io/print.ts";
import { runProgram } from "./program.ts";
import { confirmOnTerminal } from "./io/stdin.ts";
import { StandardStream, openPrivateStream } from "./io/stdout.ts";
import { exitProcess, hasColors, isScreen, isTerminal } from "./io/terminal.ts";

const STDIN = 0;
const STDOUT = 1;
const STDERR = 2;

export async function run(): Promise<never> {
  // Node.js would open its debugger, through which any local user can run code.
  process.on("SIGUSR1", () => undefined);
  // `lock` and `register` start this program again, with an IPC channel, to supervise their command.
  if (process.argv[2] === "--watchdog" && process.send !== undefined)
    await (await import("./holders/watchdog.ts")).runWatchdog();
  if (isHangupIgnored()) process.on("SIGHUP", () => undefined);
  const { env: environment } = process;
  let outlivesReader = false;
  const stdout = new StandardStream({
    fd: STDOUT,
    openStream: () => openPrivateStream(STDOUT, () => process.stdout),
    onReaderGone: () => {
      if (!outlivesReader) exitProcess(ExitCode.Success); // normal for `kvctl ls | head`
    },
    onFailure: ({ message }) => {
      stderr.write(`${message}\n`);
      if (!stderr.isQueueing) exitProcess(ExitCode.Failed);
      void stderr.written().then(() => exitProcess(ExitCode.Failed));
    },
  });
  // The printer checks this for each line, and a check takes up to two system calls.
  let isStdoutTerminal: boolean | undefined;
  const printsToTerminal = (): boolean => (isStdoutTerminal ??= isTerminal(STDOUT));
  const printer = new Printer({
    stdout: {
      write: (text) => stdout.write(text),
      writeBytes: (bytes) => stdout.write(bytes),
      neverBlock: () => stdout.neverBlock(),
      outliveReader: () => (outlivesReader = true),
      isTerminal: printsToTerminal,
      hasColors: () => printsToTerminal() && hasColors(environment),
      isScreen: () => printsToTerminal() && isScreen(environment),
    },
    stderr: {
      write: (text) => stderr.write(text),
      neverBlock: () => stderr.neverBlock(),
      isTerminal: () => isTerminal(STDERR),
    },
  });
  const exitCode = await runProgram(asTyped(process.argv.slice(2)), {
    printer,
    confirm: () => (isTerminal(STDIN) && isTerminal(STDERR) ? confirmOnTerminal : null),
    environment,
  });
  await stdout.written();
  await stderr.written();
  // Exit explicitly, because a natural shutdown spends milliseconds on teardown.
  exitProcess(exitCode);
}
