// Password confirmation. The input is masked, and a typo in root's password would lock everyone out.

import { problemOf } from "../keys/writes.ts";
import type { Field } from "../parts/form-dialog.tsx";

const PASSWORD: Field = {
  name: "password",
  label: "Password",
  kind: "password",
  isRequired: true,
  autocomplete: "new-password",
};

/** Returns the password and confirmation fields. `label` labels the first. */
export function newPasswordFields(label: string = "Password"): readonly Field[] {
  return [
    { ...PASSWORD, label },
    { ...PASSWORD, name: "again", label: "Confirm" },
  ];
}

/** Calls `act` if both passwords match. Returns an error message, or null on success. */
export async function withNewPassword(
  { password = "", again = "" }: Readonly<Record<string, string>>,
  act: (password: string) => Promise<void>,
): Promise<string | null> {
  return password === again ? problemOf(() => act(password)) : "The passwords do not match.";
}
