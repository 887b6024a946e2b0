// Login. Credentials are held in memory, in the tabs and their shared worker, except during a reload.

import { computed, signal } from "@preact/signals";
import { problemOf } from "../keys/writes.ts";
import { FormDialog, type Field } from "../parts/form-dialog.tsx";
import { credentials, useCredentials } from "../live/live.ts";
import { View } from "../live/view.ts";
import { clientFor, ConsoleError, messageOf, requestJson } from "./api.ts";
import { isSameMe, me, type Me } from "./me.ts";

export const isLoggingIn = signal(false);

const identity = new View<void>();

/** The error from the last attempt to identify the user, shown while the console retries. */
export const waitingFor = computed(() => identity.state.value.error && messageOf(identity.state.value.error));

/** Fetches the current user now, and keeps polling, because permissions change without an event. */
export function identify(): Promise<void> {
  return identity.open({ read: readIdentity });
}

async function readIdentity(gone: AbortSignal): Promise<void> {
  const found: Me = await requestJson("/ui/api/me", { signal: gone });
  gone.throwIfAborted();
  const isDenied = found.kind === "refused";
  if (isDenied && credentials.value != null) return logOut(); // the password changed or the user was deleted
  // A proxy may add its own credentials. Treat an unknown user as a guest.
  const user: Me = isDenied ? { ...found, kind: "guest" } : found;
  if (isSameMe(user, me.value)) return;
  // The login may come from another tab, or from the dialog that has just enabled authentication.
  if (user.kind === "user" && me.value?.kind !== "user") isLoggingIn.value = false;
  me.value = user;
  // Do not prompt a logged-in user who has no read permission. It would look like a wrong password.
  if (user.read.length === 0 && user.kind !== "user") isLoggingIn.value = true;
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
