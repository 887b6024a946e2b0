// A progress indicator for long-running commands.

import type { Printer } from "./print.ts";

const INTERVAL_MS = 100;
const NOTE_INTERVAL_MS = 5_000;

/** A line on stderr that is updated in place. It writes nothing unless stderr is a terminal. */
export class Progress implements Disposable {
  readonly #printer: Printer;
  readonly #now: () => number;
  #shownAtMs = Number.NEGATIVE_INFINITY;
  #width = 0;

  /** `now` returns monotonic milliseconds. */
  constructor(printer: Printer, now: () => number = () => performance.now()) {
    this.#printer = printer;
    this.#now = now;
  }

  /** Shows `text`, unless the last update was too recent. */
  show(text: string): void {
    const now = this.#now();
    if (now - this.#shownAtMs < INTERVAL_MS) return;
    this.#shownAtMs = now;
    // Check this after the rate limit, because it needs a system call.
    if (!this.#printer.isStderrTerminal) return;
    this.#write(text);
  }

  /** Erases the line. */
  end(): void {
    if (this.#width === 0) return;
    this.#write("");
    this.#printer.noteText("\r");
    this.#width = 0;
  }

  [Symbol.dispose](): void {
    this.end();
  }

  // Pads with spaces to erase the previous text, which works on any terminal.
  #write(text: string): void {
    this.#printer.noteText(`\r${text.padEnd(this.#width)}`);
    this.#width = text.length;
  }
}

/**
 * Returns a function that prints a line on stderr every few seconds, and nothing for short work. Unlike `Progress`, it
 * suits log files, and work that prints its own output meanwhile.
 */
export function periodicNotes(
  printer: Printer,
  now: () => number = () => performance.now(),
): (text: () => string) => void {
  let dueAtMs: number | undefined;
  return (text) => {
    if (now() < (dueAtMs ??= now() + NOTE_INTERVAL_MS)) return;
    dueAtMs = now() + NOTE_INTERVAL_MS;
    printer.note(text());
  };
}
