// Reads passwords, values, exports and confirmations from stdin. One stream may contain several of them in
// sequence, as in `printf 'password\nvalue' | kvctl -u root set /a`.

import { constants, openSync } from "node:fs";
import type { ReadStream } from "node:tty";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import type { Printer } from "./print.ts";
import { isTerminal } from "./terminal.ts";
import { decodeText, systemReason } from "./text-file.ts";

// The server rejects larger form bodies.
const VALUE_LIMIT_BYTES = 10 * 1024 * 1024;
const LINE_FEED = 0x0a;
const STDIN = 0;
const STDERR = 2;

/** A buffered byte stream that several consumers read in turn. */
export class InputBytes {
  readonly #open: () => AsyncIterable<unknown>;
  #chunks: AsyncIterator<unknown> | null = null;
  #ahead: Buffer = Buffer.alloc(0);
  /**
   * Whether the command expects an export on this stream, whose first line must not be taken for a password.
   */
  hasKeys = false;

  /** `open` is called on the first read. */
  constructor(open: () => AsyncIterable<unknown>) {
    this.#open = open;
  }

  /** Yields all remaining chunks. */
  async *rest(): AsyncGenerator<Buffer, void, void> {
    const ahead = this.#take();
    if (ahead.length > 0) yield ahead;
    for (let chunk = await this.#next(); chunk !== null; chunk = await this.#next()) yield chunk;
  }

  /** Returns the next line without its terminator, or null at EOF. The last line may be unterminated. */
  async line(): Promise<Buffer | null> {
    let bytes = this.#take();
    for (;;) {
      const end = bytes.indexOf(LINE_FEED);
      if (end >= 0) {
        this.#ahead = bytes.subarray(end + 1);
        return bytes.subarray(0, end);
      }
      const chunk = await this.#next();
      if (chunk === null) return bytes.length === 0 ? null : bytes;
      bytes = Buffer.concat([bytes, chunk]);
    }
  }

  #take(): Buffer {
    const ahead = this.#ahead;
    this.#ahead = Buffer.alloc(0);
    return ahead;
  }

  async #next(): Promise<Buffer | null> {
    try {
      // Avoid `for await`, which would close the stream before the next consumer reads from it.
      this.#chunks ??= this.#open()[Symbol.asyncIterator]();
      const { value, done } = await this.#chunks.next();
      if (done === true) return null;
      if (!Buffer.isBuffer(value)) throw new TypeError("expected bytes from standard input");
      return value;
    } catch (cause) {
      if (cause instanceof TypeError) throw cause;
      const message = `Error:  cannot read standard input: ${systemReason(cause)}`;
      throw new KvctlError("E_FILE", message, { cause });
    }
  }
}

export const standardInput: InputBytes = new InputBytes(() => process.stdin);

/**
 * Reads the raw bytes of a value from stdin until EOF.
 *
 * @throws {KvctlError} E_ARGUMENT if the input is empty or too long
 */
export async function readValue(input: AsyncIterable<unknown> = standardInput.rest()): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of input) {
    if (!Buffer.isBuffer(chunk)) throw new TypeError("expected bytes from standard input");
    length += chunk.length;
    if (length > VALUE_LIMIT_BYTES) throw argumentError(`value is longer than ${VALUE_LIMIT_BYTES} bytes`);
    chunks.push(chunk);
  }
  if (length === 0) throw argumentError("value required");
  return Buffer.concat(chunks, length);
}

/** Matches the first line of a JSON object or array. */
const BEGINNING_OF_KEYS = /^\s*(?:\{\s*(?:"|$)|\[\s*(?:\{|$))/;

export const PASSWORD_PROMPT = "Password: ";

/**
 * Reads a password line from stdin, without echo on a terminal. Returns "" if piped input is at EOF.
 *
 * @throws {KvctlError} E_ARGUMENT if the user cancels the prompt on a terminal
 */
export async function readPassword(prompt: string, printer: Pick<Printer, "question">): Promise<string> {
  if (isTerminal(STDIN)) {
    return readFromTerminal(prompt, (text) => printer.question(text, { isTyped: true }));
  }
  printer.question(prompt, { isTyped: false });
  const line = await standardInput.line();
  printer.question("\n", { isTyped: false });
  const text = line === null ? "" : decodeText(line, "the password").replace(/\r+$/, "");
  // This happens with `kvctl export /a | kvctl -u root import /b`.
  if (standardInput.hasKeys && BEGINNING_OF_KEYS.test(text)) {
    throw argumentError(
      "no password: standard input contains only keys. Use --password-file or ETCDCTL_PASSWORD, or put the password on the first line",
    );
  }
  return text;
}

/** Lines that were typed or pasted before their prompt. */
const typedAhead: string[] = [];

async function readFromTerminal(prompt: string, show: (text: string) => void): Promise<string> {
  const { createInterface } = await import("node:readline");
  const { promise, resolve, reject } = Promise.withResolvers<string | null>();
  using terminal = openTerminal();
  const { input } = terminal;
  // Without an output stream, readline echoes nothing. Create it before showing the prompt, so that
  // immediately typed or pasted input is hidden too.
  const lines = createInterface({ input, terminal: true });
  let isInterrupted = false;
  lines.on("line", (line) => {
    typedAhead.push(line);
    resolve(null);
  });
  lines.once("SIGINT", () => {
    isInterrupted = true;
    resolve(null);
  });
  lines.once("close", () => resolve(null));
  input.once("error", reject); // the terminal was closed
  if (typedAhead.length > 0) resolve(null);
  show(prompt);
  try {
    await promise;
  } catch (cause) {
    throw argumentError(`cannot read the password: ${systemReason(cause)}`);
  } finally {
    show("\n");
    lines.close(); // restores echo
    input.off("error", reject);
  }
  // This kills the process, unless the command handles SIGINT.
  if (isInterrupted) process.kill(process.pid, "SIGINT");
  const line = typedAhead.shift();
  if (line === undefined || isInterrupted) throw argumentError("no password was given");
  return line;
}

/** Prompts on stderr. Only "y" and "yes" confirm; EOF and Ctrl-C decline. */
export async function confirmOnTerminal(question: string): Promise<boolean> {
  return /^y(?:es)?$/i.test(await askOnTerminal(question));
}

/** Prompts on stderr, and returns the trimmed line. It is empty after EOF or Ctrl-C. */
export async function askOnTerminal(question: string): Promise<string> {
  const { createInterface } = await import("node:readline/promises");
  using terminal = openTerminal();
  const output = new (process.getBuiltinModule("node:tty").WriteStream)(STDERR);
  const lines = createInterface({ input: terminal.input, output });
  const closed = new AbortController();
  lines.once("close", () => closed.abort());
  try {
    return (await lines.question(question, { signal: closed.signal })).trim();
  } catch (error) {
    if (closed.signal.aborted) return "";
    throw error;
  } finally {
    lines.close();
  }
}

/** Opens the terminal again for one prompt. `process.stdin` would leave it non-blocking for kvctl's command. */
function openTerminal(): Disposable & { readonly input: ReadStream } {
  const tty = process.getBuiltinModule("node:tty");
  try {
    const input = new tty.ReadStream(openSync("/dev/stdin", constants.O_RDONLY | constants.O_NOCTTY));
    return { input, [Symbol.dispose]: () => void input.destroy() };
  } catch {
    // The terminal belongs to another user, as after su. Only the stream's handle can restore the flag.
    const input = process.stdin.ref();
    return { input, [Symbol.dispose]: () => Reflect.get(input.unref(), "_handle")?.setBlocking(true) };
  }
}
