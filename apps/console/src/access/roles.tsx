// Lists roles and the key patterns that each can read and write.

import { problemOf } from "../keys/writes.ts";
import { FormButton } from "../parts/form-dialog.tsx";
import { me } from "../session/me.ts";
import { Chip } from "./chip.tsx";
import {
  createRole,
  deleteRole,
  grantPattern,
  lossWith,
  revokePattern,
  type Access,
  type Permission,
  type Role,
} from "./users.ts";
import { visible } from "../parts/whitespace.ts";

const PERMISSIONS: readonly Permission[] = ["read", "write"];
const READ_HINT = "/config/* also grants /config, so that the role can list the directory.";

export function Roles({ known }: { readonly known: Access }) {
  const isWritable = me.value?.isReadOnly !== true;
  return (
    <section>
      <header class="title">
        <h2>Roles</h2>
        {isWritable && (
          <FormButton
            label="New role"
            icon="plus"
            title="New role"
            action="Create"
            fields={[{ name: "name", label: "Name", isRequired: true }]}
            submit={({ name = "" }) => problemOf(() => createRole(name))}
          />
        )}
      </header>
      <p class="note">
        <code>/config/*</code> matches every key under <code>/config</code>. <code>/config</code> matches that
        key, or the listing of that directory, which includes its values.
      </p>
      <ul class="rows-of-access">
        {known.roles.map((role) => (
          <RoleRow
            key={role.name}
            role={role}
            known={known}
            isWritable={isWritable && role.name !== "root"}
          />
        ))}
      </ul>
    </section>
  );
}

function RoleRow(props: { readonly role: Role; readonly known: Access; readonly isWritable: boolean }) {
  const { role, known, isWritable } = props;
  const holders = known.users.filter(({ roles }) => roles.includes(role.name)).map(({ name }) => name);
  return (
    <li>
      <b>{visible(role.name)}</b>
      <div class="chips">
        {PERMISSIONS.map((one) => (
          <span key={one} class="chips">
            <span class="right">{one}</span>
            {role[one].map((pattern) => (
              <Chip
                key={pattern}
                text={pattern}
                label={`Revoke ${one} permission on ${pattern} from ${role.name}`}
                remove={isWritable ? () => revokePattern(role, one, pattern) : null}
              />
            ))}
            {isWritable && <GrantButton role={role} permission={one} />}
          </span>
        ))}
        {role.ranges && (
          <span
            class="chips"
            title="Change key ranges with etcdctl. They apply only to the v3 calls of users."
          >
            <span class="right">v3</span>
            {role.ranges.map((range) => (
              <Chip key={range} text={range} label={range} remove={null} />
            ))}
          </span>
        )}
        <small>
          {role.name === "guest"
            ? "Applies to all clients without credentials."
            : holders.length > 0 && `Granted to ${holders.join(", ")}.`}
        </small>
      </div>
      {isWritable && (
        <FormButton
          label="Delete"
          kind="danger plain"
          title={["Delete the role ", visible(role.name), "?"]}
          action="Delete"
          isDanger
          submit={() => problemOf(() => deleteRole(role.name))}
        >
          <p>{lossWith(role.name, known)}</p>
        </FormButton>
      )}
    </li>
  );
}

function GrantButton({ role, permission }: { readonly role: Role; readonly permission: Permission }) {
  const keys = { name: "pattern", label: "Keys", isRequired: true, placeholder: "/config/*" };
  return (
    <FormButton
      label={["add", <span class="unseen">{` ${permission} permission for ${role.name}`}</span>]}
      kind="plain"
      title={[`Grant ${permission} permission to `, visible(role.name)]}
      action="Add"
      fields={[permission === "read" ? { ...keys, hint: READ_HINT } : keys]}
      submit={async ({ pattern = "" }) =>
        pattern.startsWith("/")
          ? problemOf(() => grantPattern(role, permission, pattern))
          : "A key must start with a slash."
      }
    />
  );
}
