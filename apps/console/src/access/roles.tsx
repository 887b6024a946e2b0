// Lists roles and the key patterns that each can read and write.

import { useSignal } from "@preact/signals";
import { problemOf } from "../keys/writes.ts";
import { Button } from "../parts/button.tsx";
import { FormDialog } from "../parts/form-dialog.tsx";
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
  const isAdding = useSignal(false);
  const isWritable = me.value?.isReadOnly !== true;
  return (
    <section>
      <header class="title">
        <h2>Roles</h2>
        {isWritable && (
          <Button icon="plus" onClick={() => (isAdding.value = true)}>
            New role
          </Button>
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
      {isAdding.value && (
        <FormDialog
          title="New role"
          action="Create"
          fields={[{ name: "name", label: "Name", isRequired: true }]}
          submit={({ name = "" }) => problemOf(() => createRole(name))}
          onClose={() => (isAdding.value = false)}
        />
      )}
    </section>
  );
}

function RoleRow(props: { readonly role: Role; readonly known: Access; readonly isWritable: boolean }) {
  const { role, known, isWritable } = props;
  const dialog = useSignal<Permission | "delete" | null>(null);
  const close = (): void => void (dialog.value = null);
  const openDialog = dialog.value;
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
            {isWritable && (
              <Button kind="plain" onClick={() => (dialog.value = one)}>
                add
                <span class="unseen">
                  {" "}
                  {one} permission for {role.name}
                </span>
              </Button>
            )}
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
        <Button kind="danger plain" onClick={() => (dialog.value = "delete")}>
          Delete
        </Button>
      )}
      {(openDialog === "read" || openDialog === "write") && (
        <FormDialog
          title={[`Grant ${openDialog} permission to `, visible(role.name)]}
          action="Add"
          fields={[
            {
              name: "pattern",
              label: "Keys",
              isRequired: true,
              placeholder: "/config/*",
              ...(openDialog === "read" && { hint: READ_HINT }),
            },
          ]}
          submit={({ pattern = "" }) =>
            pattern.startsWith("/")
              ? problemOf(() => grantPattern(role, openDialog, pattern))
              : Promise.resolve("A key must start with a slash.")
          }
          onClose={close}
        />
      )}
      {openDialog === "delete" && (
        <FormDialog
          title={["Delete the role ", visible(role.name), "?"]}
          action="Delete"
          isDanger
          submit={() => problemOf(() => deleteRole(role.name))}
          onClose={close}
        >
          <p>{lossWith(role.name, known)}</p>
        </FormDialog>
      )}
    </li>
  );
}
