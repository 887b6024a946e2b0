// Creates a key or directory. It never overwrites an existing one.

import { FormButton, type Field } from "../parts/form-dialog.tsx";
import { goTo } from "../route.ts";
import { parseTtl } from "./drafts.ts";
import { tidyKey } from "./path.ts";
import { createDirectory, createValue, problemOf } from "./writes.ts";

const VALUE: Field = { name: "value", label: "Value", kind: "long" };
const TTL: Field = { name: "ttl", label: "TTL (seconds)", kind: "number", placeholder: "never" };

/** The buttons that create a key or a subdirectory in `directory`, which need not exist. */
export function CreateButtons({ directory }: { readonly directory: string }) {
  return [false, true].map((isDirectory) => <CreateButton directory={directory} isDirectory={isDirectory} />);
}

function CreateButton({
  directory,
  isDirectory,
}: {
  readonly directory: string;
  readonly isDirectory: boolean;
}) {
  const title = isDirectory ? "New directory" : "New key";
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
    <FormButton
      label={title}
      icon={isDirectory ? "folder" : "plus"}
      kind={isDirectory ? undefined : "main"}
      title={title}
      action="Create"
      fields={isDirectory ? [name, TTL] : [name, VALUE, TTL]}
      submit={submit}
    />
  );
}
