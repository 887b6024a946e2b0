// Login. Credentials are held in memory, in the tabs and their shared worker, except during a reload.

import { KvError } from "@kv/client";
import { signal } from "@preact/signals";
import { problemOf } from "../keys/writes.ts";
import { FormDialog, type Field } from "../parts/form-dialog.tsx";
import { credentials, useCredentials } from "../live/live.ts";
import { route } from "../route.ts";
import { clientFor, ConsoleError, messageOf, requestJson } from "./api.ts";
import { isSameMe, me, waitingFor, type Me } from "./me.ts";

export const isLoggingIn = signal(false);

const RETRY_MS = 1_000;
const POLL_INTERVAL_MS = 5_000;

/** Fetches the current user, retrying until the server responds. */
export async function identify(): Promise<void> {
  try {
    const found = await fetchIdentity();
    // Do not prompt a logged-in user who has no read permission. It would look like a wrong password.
    if (found?.read.length === 0 && found.kind !== "user") isLoggingIn.value = true;
  } catch (error) {
    waitingFor.value = messageOf(error);
    setTimeout(() => void identify(), RETRY_MS);
  }
}

/** Returns null if the credentials changed during the request. */
async function fetchIdentity(options: { readonly timeoutMs?: number } = {}): Promise<Me | null> {
  const header = credentials.value;
  const found: Me = await requestJson("/ui/api/me", options);
  if (credentials.value !== header) return null;
  const isDenied = found.kind === "refused";
  if (isDenied && header != null) {
    logOut(); // the password changed or the user was deleted
    return found;
  }
  // A proxy may add its own credentials. Treat an unknown user as a guest.
  const user: Me = isDenied ? { ...found, kind: "guest" } : found;
  if (!isSameMe(user, me.value)) me.value = user;
  return user;
}

/** Refreshes permissions when the tab becomes visible, and polls them on the Access page. */
export function watchPermissions(): void {
  const poll = async (): Promise<void> => {
    if (document.hidden || me.value === null) return;
    try {
      await fetchIdentity({ timeoutMs: POLL_INTERVAL_MS });
    } catch (error) {
      if (!(error instanceof KvError)) throw error; // the next poll retries
    }
  };
  document.addEventListener("visibilitychange", () => void poll());
  setInterval(() => {
    if (route.value.page === "access") void poll();
  }, POLL_INTERVAL_MS);
}

/** Clears the credentials in all tabs. */
export function logOut(): void {
  useCredentials(null);
}

const FIELDS: readonly Field[] = [
  { name: "name", label: "Name", isRequired: true, autocomplete: "username" },
  { name: "password", label: "Password", kind: "password", autocomplete: "current-password" },
];

export function LoginDialog() {
  return <FormDialog title="Log in" action="Log in" fields={FIELDS} submit={logIn} onClose={close} />;
}

function logIn({ name = "", password = "" }: Readonly<Record<string, string>>): Promise<string | null> {
  const authorization = basic(name, password);
  return problemOf(async () => {
    const found: Me = await requestJson("/ui/api/me", { client: clientFor(authorization) });
    if (found.kind === "refused") throw new ConsoleError("Incorrect name or password.");
    useCredentials(authorization);
  });
}

function close(): void {
  isLoggingIn.value = false;
}

/** Builds a Basic auth header, encoded as UTF-8. */
export function basic(name: string, password: string): string {
  const bytes = new TextEncoder().encode(`${name}:${password}`);
  return `Basic ${bytes.toBase64()}`;
}
