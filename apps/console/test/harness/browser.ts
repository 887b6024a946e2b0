// Launches Chromium, or the browser in KV_BROWSER, with a temporary profile.

import { accessSync, constants, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { chromium, type BrowserContext, type BrowserContextOptions, type Page } from "playwright-core";
import { hasPrerequisite } from "../../../../testing/support/prerequisites.mjs";

const NAMES = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/** Flags that disable the browser's background network traffic. */
const QUIET = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Returns the browser's path, or null if there is none. */
export function findBrowser(): string | null {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const paths = folders.flatMap((folder) => NAMES.map((name) => join(folder, name)));
  const found = process.env["KV_BROWSER"] ?? paths.find(isProgram) ?? null;
  return hasPrerequisite("Chromium", found !== null) ? found : null;
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** A running browser. */
export class Browser implements AsyncDisposable {
  readonly context: BrowserContext;
  /** Uncaught exceptions and Content Security Policy violations from all pages. */
  readonly complaints: string[] = [];
  readonly #profile: string;

  private constructor(context: BrowserContext, profile: string) {
    this.context = context;
    this.#profile = profile;
    context.on("weberror", (error) => this.complaints.push(String(error.error())));
    context.on("console", (message) => {
      if (/Content Security Policy|Trusted/i.test(message.text())) this.complaints.push(message.text());
    });
  }

  static async start(
    path: string,
    flags: readonly string[] = [],
    options: BrowserContextOptions = {},
  ): Promise<Browser> {
    const profile = mkdtempSync(join(tmpdir(), "kv-browser-"));
    const context = await chromium.launchPersistentContext(profile, {
      executablePath: path,
      args: [...QUIET, ...flags],
      // Chromium cannot start with its sandbox as root.
      chromiumSandbox: process.getuid?.() !== 0,
      viewport: { width: 1440, height: 820 },
      ...options,
    });
    return new Browser(context, profile);
  }

  /** Opens a new tab at a console route, such as `#/keys/a`. */
  async open(serverUrl: string, place: string = ""): Promise<Page> {
    const page = await this.context.newPage();
    await page.goto(`${serverUrl}/ui/${place}`);
    return page;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.context.close();
    rmSync(this.#profile, { recursive: true, force: true, maxRetries: 5 });
  }
}
