// What is read from standard input: passwords, values that are not given as arguments, exported lines, and answers.
// Several of them may stand in it one behind the other, as in `printf 'password\nvalue' | kvctl -u root set /a`.

import { KvctlError, argumentError } from "./errors.ts";
import type { Printer } from "./print.ts";
import { decodeText, systemReason, utf16Of } from "./text-file.ts";

// The server refuses a longer form.
const VALUE_LIMIT_BYTES = 10 * 1024 * 1024;
const LINE_FEED = 0x0a;

/** Bytes that are read from the front, by one reader after the other. */
export class InputBytes {
  readonly #open: () => AsyncIterable<unknown>;
  #chunks: AsyncIterator<unknown> | null = null;
  #ahead: Buffer = Buffer.alloc(0);
  /** Whether somebody wants to read keys from it, as an export has them: the first one is no password. */
  hasKeys = false;

  /** `open` is called when something is read first. */
  constructor(open: () => AsyncIterable<unknown>) {
    this.#open = open;
  }

  /** Everything that nobody has read yet, piece by piece. */
  async *rest(): AsyncGenerator<Buffer, void, void> {
    const ahead = this.#take();
    if (ahead.length > 0) yield ahead;
    for (let chunk = await this.#next(); chunk !== null; chunk = await this.#next()) yield chunk;
  }

  /** The next line without its end, also the last one without one; null behind it. */
  async line(): Promise<Buffer | null> {
    let bytes = this.#take();
    for (;;) {
      const end = lineEnd(bytes);
      if (end !== null) {
        this.#ahead = bytes.subarray(end.next);
        return bytes.subarray(0, end.at);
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
      // Not a loop over it: that would close it at its end, and somebody else may want the rest.
      this.#chunks ??= this.#open()[Symbol.asyncIterator]();
      const { value, done } = await this.#chunks.next();
      if (done === true) return null;
      if (!Buffer.isBuffer(value)) throw new TypeError("standard input gives bytes");
      return value;
    } catch (cause) {
      if (cause instanceof TypeError) throw cause;
      const message = `Error:  standard input cannot be read: ${systemReason(cause)}`;
      throw new KvctlError("E_FILE", message, { cause });
    }
  }
}

/** Standard input, for all who read from it. */
export const standardInput: InputBytes = new InputBytes(() => process.stdin);

/** Where the first line of `bytes` ends and the next one begins; in UTF-16 a line feed has two bytes. */
function lineEnd(bytes: Buffer): { readonly at: number; readonly next: number } | null {
  const encoding = utf16Of(bytes);
  if (encoding === null) {
    const at = bytes.indexOf(LINE_FEED);
    return at < 0 ? null : { at, next: at + 1 };
  }
  const low = encoding === "utf-16le" ? 0 : 1;
  for (let at = 0; at + 1 < bytes.length; at += 2) {
    if (bytes[at + low] === LINE_FEED && bytes[at + 1 - low] === 0) return { at, next: at + 2 };
  }
  return null;
}

/**
 * Standard input to its end, byte for byte.
 *
 * @throws {KvctlError} E_ARGUMENT if it is empty or too long for a value
 */
export async function readValue(input: AsyncIterable<unknown> = standardInput.rest()): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of input) {
    if (!Buffer.isBuffer(chunk)) throw new TypeError("standard input gives bytes");
    length += chunk.length;
    if (length > VALUE_LIMIT_BYTES) throw argumentError(`value is longer than ${VALUE_LIMIT_BYTES} bytes`);
    chunks.push(chunk);
  }
  if (length === 0) throw argumentError("value required");
  return Buffer.concat(chunks, length);
}

/** An object or an array, perhaps over several lines. */
const BEGINNING_OF_KEYS = /^\s*(?:\{\s*(?:"|$)|\[\s*(?:\{|$))/;

/** Asks for the password of the user who is named. */
export const PASSWORD_PROMPT = "Password: ";

/**
 * One line of standard input, not echoed on a terminal; empty at its end.
 *
 * @throws {KvctlError} E_ARGUMENT when somebody at a terminal ends it instead
 */
export async function readPassword(prompt: string, printer: Pick<Printer, "question">): Promise<string> {
  if (process.stdin.isTTY) {
    return readFromTerminal(prompt, (text) => printer.question(text, { isTyped: true }));
  }
  printer.question(prompt, { isTyped: false });
  const line = await standardInput.line();
  const text = line === null ? "" : decodeText(line, "the password").replace(/\r+$/, "");
  // As in `kvctl export /a | kvctl -u root import /b`.
  if (standardInput.hasKeys && BEGINNING_OF_KEYS.test(text)) {
    throw argumentError(
      "no password: standard input has keys only. Use --password-file or ETCDCTL_PASSWORD, or put it in front of them",
    );
  }
  return text;
}

/** Lines that were typed or pasted ahead of their question. */
const typedAhead: string[] = [];

async function readFromTerminal(prompt: string, show: (text: string) => void): Promise<string> {
  const { createInterface } = await import("node:readline");
  const { promise, resolve, reject } = Promise.withResolvers<string | null>();
  // With no output the terminal's line editor echoes nothing. The prompt comes second: what is typed at once,
  // or pasted, must not be seen either.
  const lines = createInterface({ input: process.stdin, terminal: true });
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
  process.stdin.once("error", reject); // the terminal is gone
  if (typedAhead.length > 0) resolve(null);
  show(prompt);
  try {
    await promise;
  } catch (cause) {
    throw argumentError(`no password: ${systemReason(cause)}`);
  } finally {
    show("\n");
    lines.close(); // the echo is back from here on
    process.stdin.off("error", reject);
    process.stdin.unref();
  }
  // Ends the process, unless the command has a use for interrupts.
  if (isInterrupted) process.kill(process.pid, "SIGINT");
  const line = typedAhead.shift();
  if (line === undefined || isInterrupted) throw argumentError("no password was given");
  return line;
}

/** Asks on the terminal that standard error is; only y and yes are a yes; the end of input and an interrupt are a no. */
export async function confirmOnTerminal(question: string): Promise<boolean> {
  const { createInterface } = await import("node:readline/promises");
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  const closed = new AbortController();
  lines.once("close", () => closed.abort());
  try {
    return /^y(?:es)?$/i.test((await lines.question(question, { signal: closed.signal })).trim());
  } catch (error) {
    if (closed.signal.aborted) return false;
    throw error;
  } finally {
    lines.close();
    process.stdin.unref();
  }
}
