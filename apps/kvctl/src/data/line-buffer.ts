// Batches output lines, to avoid one system call per line for large outputs.

import type { Printer } from "../io/print.ts";

const WRITE_CHARS = 64 * 1024;

export class LineBuffer {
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
