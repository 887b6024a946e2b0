// Lines by the million: written some at a time, because each write is a call to the system.

import type { Printer } from "../print.ts";

const WRITE_CHARS = 64 * 1024;

/** Collects lines for standard output. `end` writes the rest. */
export class ManyLines {
  readonly #printer: Printer;
  #lines: string[] = [];
  #chars = 0;

  constructor(printer: Printer) {
    this.#printer = printer;
  }

  add(line: string): void {
    this.#lines.push(line);
    this.#chars += line.length;
    if (this.#chars >= WRITE_CHARS) this.end();
  }

  end(): void {
    if (this.#lines.length > 0) this.#printer.line(this.#lines.join("\n"));
    this.#lines = [];
    this.#chars = 0;
  }
}
