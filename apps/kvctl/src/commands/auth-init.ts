// `auth init` creates the root user and an empty guest role, and enables authentication. It enables last, so
// that a failed run locks no client out and can be repeated.

import { credentialsOf } from "../connection/credentials.ts";
import type { Credentials } from "../connection/credentials.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { readPassword } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";
import { isCreated, noArguments, promptNewPassword } from "./auth-command.ts";
import type { Call, Command } from "../cli/command.ts";

export const init: Command = {
  name: "init",
  usage: "",
  summary: "create the root user and an empty guest role, and enable authentication",
  example: "kvctl auth init --password-file root.password",
  flags: [],
  style: "members",
  run: async (call) => {
    noArguments(call);
    const { printer } = call;
    const credentials = await rootCredentials(call);
    await using session = await call.connect({ writes: true, credentials });
    const { auth } = session.client;
    const options = { signal: session.signal };
    const wasEnabled = await auth.isEnabled(options);
    if (wasEnabled || !(await isCreated(auth.createRole("guest", { read: [], write: [] }, options)))) {
      // If authentication is enabled, this request also verifies the password.
      // The v3 API enables authentication without a guest role.
      const guest = (await auth.roles(options)).find(({ name }) => name === "guest");
      const { read = [], write = [] } = guest?.permissions ?? {};
      const patterns = [...new Set([...read, ...write])].join(" ");
      if (patterns !== "") {
        const hint = wasEnabled
          ? "Authentication is already enabled"
          : "To start over: kvctl role remove guest";
        throw new KvctlError("E_COMMAND", `Role guest already has permissions for ${patterns}. ${hint}`);
      }
    }
    if (wasEnabled) return printer.line("Authentication is already enabled");
    // While authentication is disabled, no request can verify the stored password.
    const hasRoot = (await auth.users(options)).some(({ name }) => name === "root");
    await auth.setPassword("root", credentials.password, options);
    if (hasRoot) printer.warn("user root already existed; its password was replaced with the given one");
    await auth.enable(options);
    printer.line("Authentication Enabled");
    if (call.globals.username === null) printer.hint("To log in, use -u root or set ETCDCTL_USERNAME=root");
    printer.hint("To give an application its own directory: kvctl -u root user add web --readwrite /web");
  },
};

/** Takes root's password from the global flags, or prompts for it. */
async function rootCredentials({ globals, printer }: Call): Promise<Credentials> {
  const username = globals.username ?? "root";
  if (!/^root(?::.|$)/s.test(username))
    throw new KvctlError(
      "E_ARGUMENT",
      "auth init runs as root; unset --username, ETCDCTL_USERNAME and ETCDCTL_USER",
    );
  const isGiven = username !== "root" || globals.password !== null || globals.passwordFile !== null;
  const given = isGiven ? await credentialsOf({ ...globals, username }, printer) : undefined;
  if (given !== undefined) return given;
  const password = await promptNewPassword(printer);
  // A typing error would lock the administrator out.
  if (isTerminal(0) && (await readPassword("Repeat the password: ", printer)) !== password)
    throw new KvctlError("E_ARGUMENT", "the passwords do not match");
  return { username, password };
}
