// Lists users, with controls for their roles and passwords.

import { useSignal } from "@preact/signals";
import { problemOf } from "../keys/writes.ts";
import { useCredentials } from "../live/live.ts";
import { Button } from "../parts/button.tsx";
import { FormButton, type Field } from "../parts/form-dialog.tsx";
import { notifyProblem } from "../parts/notice.ts";
import { basic } from "../session/login.tsx";
import { me } from "../session/me.ts";
import { Chip } from "./chip.tsx";
import { newPasswordFields, withNewPassword } from "./new-password.ts";
import {
  createUser,
  deleteUser,
  grantRole,
  revokeRole,
  setPassword,
  type Access,
  type User,
} from "./users.ts";
import { visible } from "../parts/whitespace.ts";

const NAME: Field = { name: "name", label: "Name", isRequired: true };

export function Users({ known }: { readonly known: Access }) {
  const isWritable = me.value?.isReadOnly !== true;
  return (
    <section>
      <header class="title">
        <h2>Users</h2>
        {isWritable && (
          <FormButton
            label="New user"
            icon="plus"
            title="New user"
            action="Create"
            fields={[NAME, ...newPasswordFields()]}
            submit={(typed) =>
              withNewPassword(typed, (password) => createUser(typed["name"] ?? "", password))
            }
          />
        )}
      </header>
      {known.users.length === 0 && <p class="note">There are no users yet.</p>}
      <ul class="rows-of-access">
        {known.users.map((user) => (
          <UserRow key={user.name} user={user} known={known} isWritable={isWritable} />
        ))}
      </ul>
    </section>
  );
}

/** Sets a password. If it is the current user's, all tabs switch to the new credentials. */
async function changePassword(name: string, password: string): Promise<void> {
  await setPassword(name, password);
  if (me.value?.kind === "user" && me.value.name === name) useCredentials(basic(name, password));
}

/**
 * Grants a role with a separate button. A select fires on every keystroke, so typing `runner` would otherwise
 * grant `root` first.
 */
function NewRole({ user, roles }: { readonly user: string; readonly roles: readonly string[] }) {
  const chosen = useSignal("");
  const role = roles.includes(chosen.value) ? chosen.value : "";
  const grant = async (): Promise<void> => {
    chosen.value = "";
    notifyProblem(await problemOf(() => grantRole(user, role)));
  };
  return (
    <>
      <select
        aria-label={`Grant a role to ${user}`}
        value={role}
        onChange={(event) => (chosen.value = event.currentTarget.value)}
      >
        <option value="">add a role</option>
        {roles.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      {role !== "" && <Button onClick={grant}>Grant</Button>}
    </>
  );
}

function UserRow(props: { readonly user: User; readonly known: Access; readonly isWritable: boolean }) {
  const { user, known, isWritable } = props;
  // The server reports success for revoking root's root role, but root keeps it.
  const isPermanent = (role: string): boolean => user.name === "root" && role === "root";
  const free = known.roles.map(({ name }) => name).filter((name) => !user.roles.includes(name));
  return (
    <li>
      <b>{visible(user.name)}</b>
      <span class="chips">
        {user.roles.map((role) => (
          <Chip
            key={role}
            text={role}
            label={`Revoke role ${role} from ${user.name}`}
            remove={isWritable && !isPermanent(role) ? () => revokeRole(user.name, role) : null}
          />
        ))}
        {isWritable && free.length > 0 && <NewRole user={user.name} roles={free} />}
      </span>
      {isWritable && (
        <span>
          <FormButton
            label="Set password"
            kind="plain"
            title={["New password for ", visible(user.name)]}
            action="Set"
            fields={newPasswordFields()}
            submit={(typed) => withNewPassword(typed, (password) => changePassword(user.name, password))}
          />
          <FormButton
            label="Delete"
            kind="danger plain"
            title={["Delete the user ", visible(user.name), "?"]}
            action="Delete"
            isDanger
            submit={() => problemOf(() => deleteUser(user.name))}
          >
            <p>Clients that authenticate as this user will be denied access.</p>
          </FormButton>
        </span>
      )}
    </li>
  );
}
