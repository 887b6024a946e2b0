// Carries the login across a reload, which also ends the shared worker if this is its only tab.
//
// The credentials are in session storage only from `pagehide` until the next load. Browsers write that storage to
// disk, so they are encrypted with a one-time pad that stays in `window.name`.

const STORED_AS = "kv-login";
/** A tab that is reopened or revisited later than this does not log in again. */
const RELOAD_MS = 30_000;

let current: string | null = null;

/** Sets the `Authorization` header that a reload keeps. */
export function keepOnReload(header: string | null): void {
  if (header === current) return;
  current = header;
  // The pad is set in advance, because browsers may discard a name that is set while the page unloads.
  window.name = crypto.getRandomValues(new Uint8Array(header?.length ?? 0)).toBase64();
}

/** Returns the header from before a reload, or null, and prepares for the next reload. */
export function restoreAfterReload(): string | null {
  globalThis.addEventListener("pagehide", save);
  globalThis.addEventListener("pageshow", take); // the page may return from the back/forward cache
  const header = take();
  keepOnReload(header);
  return header;
}

function save(): void {
  try {
    const secret = current === null ? null : withPad(new TextEncoder().encode(current));
    if (secret !== null) sessionStorage.setItem(STORED_AS, `${Date.now()} ${secret.toBase64()}`);
  } catch {
    // Site data is blocked, so the user logs in again.
  }
}

function take(): string | null {
  try {
    const [savedAtMs, secret] = sessionStorage.getItem(STORED_AS)?.split(" ") ?? [];
    sessionStorage.removeItem(STORED_AS);
    if (secret === undefined || Date.now() - Number(savedAtMs) > RELOAD_MS) return null;
    const header = new TextDecoder().decode(withPad(Uint8Array.fromBase64(secret)) ?? undefined);
    return /^Basic [\w+/=]+$/.test(header) ? header : null;
  } catch {
    return null; // site data is blocked, or another page has renamed the window
  }
}

/** Encrypts or decrypts. Returns null if the window has lost the pad. */
function withPad(bytes: Uint8Array): Uint8Array | null {
  const pad = Uint8Array.fromBase64(window.name);
  return pad.length === bytes.length ? bytes.map((byte, at) => byte ^ (pad[at] ?? 0)) : null;
}
