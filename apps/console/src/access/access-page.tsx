// The Access page. Root can view and edit all users and roles. Other users see only their own permissions.

import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { HealthBanner } from "../cluster/cluster-page.tsx";
import { useCredentials } from "../live/live.ts";
import { useView } from "../live/view.ts";
import { Button } from "../parts/button.tsx";
import { FormDialog } from "../parts/form-dialog.tsx";
import { Problem } from "../parts/problem.tsx";
import { messageOf } from "../session/api.ts";
import { basic, identify, isLoggingIn } from "../session/login.tsx";
import { me } from "../session/me.ts";
import { newPasswordFields, withNewPassword } from "./new-password.ts";
import { Roles } from "./roles.tsx";
import { access, createUser, enableAccess, fullGuestAccess, readAccess, type Access } from "./users.ts";
import { Users } from "./user-list.tsx";
import { visibleKey } from "../parts/whitespace.ts";

const ROOT = "root";

/**
 * The auth state when the dialog opened. If another client toggles auth meanwhile, confirming must not do the
 * opposite of what the dialog says.
 */
const switching = signal<Access | null>(null);

export function AccessPage() {
  const isRoot = me.value?.isRoot === true;
  useEffect(() => void (switching.value = null), [me.value]);
  const { error } = useView("", isRoot ? { read: readAccess } : null);
  if (!isRoot) return <OwnPermissions />;
  const known = access.value;
  return (
    <main class="page access">
      <Problem text={error && messageOf(error)} />
      {known !== null && (
        <>
          <Switch known={known} />
          <Users known={known} />
          <Roles known={known} />
        </>
      )}
      {switching.value !== null && <SwitchDialog known={switching.value} />}
    </main>
  );
}

function Switch({ known }: { readonly known: Access }) {
  const { isEnabled } = known;
  const free = fullGuestAccess(known);
  const state = isEnabled && free === "" ? "healthy" : "warn";
  const detail = !isEnabled
    ? "Anyone who can reach this server can read and write every key."
    : free !== ""
      ? `Guests can ${free} every key without a password. Create a user for each client, then revoke the guest role's permissions. Clients without credentials are denied from that moment.`
      : "Clients without credentials have the permissions of the guest role.";
  return (
    <HealthBanner
      state={state}
      title={`Authentication is ${isEnabled ? "enabled" : "disabled"}`}
      detail={detail}
    >
      {me.value?.isReadOnly !== true && (
        <Button onClick={() => (switching.value = known)}>{isEnabled ? "Disable" : "Enable"}</Button>
      )}
    </HealthBanner>
  );
}

/** Describes how enabling auth affects clients without credentials, which is usually every client. */
function describeGuestAccess(known: Access): string {
  const free = fullGuestAccess(known);
  return free !== ""
    ? `The existing guest role can ${free} every key. If an operator has granted that, clients without credentials keep this access until you revoke it. Otherwise they are denied immediately.`
    : "Clients without credentials are denied immediately, unless the guest role permits their requests.";
}

/** Toggles auth. Creates the root user first if needed, because only root can disable auth again. */
function SwitchDialog({ known }: { readonly known: Access }) {
  const { isEnabled } = known;
  const hasRoot = known.users.some(({ name }) => name === ROOT);
  const submit = (typed: Readonly<Record<string, string>>): Promise<string | null> =>
    withNewPassword(typed, async (password) => {
      if (!isEnabled && !hasRoot) await createUser(ROOT, password);
      await enableAccess(!isEnabled);
      if (isEnabled) {
        await identify();
        await readAccess();
      } else if (hasRoot) {
        await identify();
        isLoggingIn.value = me.value?.isRoot !== true;
      } else useCredentials(basic(ROOT, password));
    });
  return (
    <FormDialog
      title={isEnabled ? "Disable authentication?" : "Enable authentication?"}
      action={isEnabled ? "Disable" : "Enable"}
      isDanger={isEnabled}
      fields={isEnabled || hasRoot ? [] : newPasswordFields("Password for root (full access)")}
      submit={submit}
      onClose={() => (switching.value = null)}
    >
      <p>
        {isEnabled
          ? "Anyone who can reach this server will be able to read and write every key. Users and roles are kept."
          : describeGuestAccess(known)}
      </p>
      {!isEnabled && hasRoot && (
        <p>
          You will need to log in as root. If you do not know the root password, cancel and set one first.
        </p>
      )}
    </FormDialog>
  );
}

function OwnPermissions() {
  const identity = me.value;
  return (
    <main class="page access">
      <h1>{identity?.kind === "user" ? `Permissions of ${identity.name}` : "Guest permissions"}</h1>
      <dl class="rights">
        <dt>Read</dt>
        <dd>{formatPatterns(identity?.read)}</dd>
        <dt>Write</dt>
        <dd>{formatPatterns(identity?.write)}</dd>
      </dl>
      <p class="note">Viewing users and roles requires the root role.</p>
    </main>
  );
}

function formatPatterns(patterns: readonly string[] = []) {
  return patterns.length === 0
    ? "none"
    : patterns.map((pattern) => <code key={pattern}>{visibleKey(pattern)}</code>);
}
