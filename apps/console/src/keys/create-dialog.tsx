// Creates a key or directory. It never overwrites an existing one.

import { FormDialog, type Field } from "../parts/form-dialog.tsx";
import { goTo } from "../route.ts";
import { parseTtl } from "./drafts.ts";
import { tidyKey } from "./path.ts";
import { createDirectory, createValue, problemOf } from "./writes.ts";

const VALUE: Field = { name: "value", label: "Value", kind: "long" };
const TTL: Field = { name: "ttl", label: "TTL (seconds)", kind: "number", placeholder: "never" };

export function CreateDialog(props: {
  readonly directory: string;
  readonly isDirectory: boolean;
  readonly onClose: () => void;
}) {
  const { directory, isDirectory, onClose } = props;
  const name: Field = {
    name: "name",
    label: "Name",
    prefix: `${directory}/`,
    isRequired: true,
    hint: "Slashes create subdirectories.",
  };
  const submit = async (values: Readonly<Record<string, string>>): Promise<string | null> => {
    const seconds = parseTtl((values["ttl"] ?? "").trim());
    // Pasting and phone keyboards add spaces, which are invisible in a name.
    const below = tidyKey((values["name"] ?? "").trim());
    if (below === "" || /\/\.\.?(?:\/|$)/.test(below)) return "Invalid key name.";
    if (seconds === undefined || seconds === "keep")
      return "The TTL must be a positive whole number of seconds.";
    return problemOf(async () => {
      if (isDirectory) await createDirectory(directory + below, seconds);
      else await createValue(directory + below, values["value"] ?? "", seconds);
      goTo("keys", directory + below);
    });
  };
  return (
    <FormDialog
      title={isDirectory ? "New directory" : "New key"}
      action="Create"
      fields={isDirectory ? [name, TTL] : [name, VALUE, TTL]}
      submit={submit}
      onClose={onClose}
    />
  );
}
