// A modal dialog with input fields, a submit action and an error message. The browser traps the focus.

import { useSignal } from "@preact/signals";
import type { ComponentChildren, ComponentProps } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { Button } from "./button.tsx";
import { useAction } from "./clicks.ts";
import { Problem } from "./problem.tsx";
import { visibleKey } from "./whitespace.ts";

/** One input field. */
export interface Field {
  readonly name: string;
  readonly label: string;
  readonly kind?: "text" | "password" | "long" | "number";
  readonly isRequired?: boolean;
  readonly placeholder?: string;
  /** Fixed text shown before the input. */
  readonly prefix?: string;
  readonly hint?: string;
  readonly autocomplete?: "username" | "current-password" | "new-password";
}

/**
 * `submit` returns an error message, or null to close the dialog. If the dialog closes first, `gone` is
 * aborted and `submit` must start no further work.
 */
export function FormDialog(props: {
  readonly title: ComponentChildren;
  readonly fields?: readonly Field[];
  /** The label of the submit button, or null if the dialog can only be closed. */
  readonly action: string | null;
  readonly isDanger?: boolean;
  readonly isWide?: boolean;
  readonly isDisabled?: (values: Readonly<Record<string, string>>) => boolean;
  readonly submit: (values: Readonly<Record<string, string>>, gone: AbortSignal) => Promise<string | null>;
  readonly onClose: () => void;
  readonly children?: ComponentChildren;
}) {
  const { title, fields = [], action, isDanger, isWide, isDisabled, submit, onClose, children } = props;
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const values = useSignal(Object.fromEntries(fields.map(({ name }) => [name, ""])));
  const problem = useSignal<string | null>(null);
  const closing = useRef(new AbortController()).current;
  // Open before the first paint, so that no keystroke is lost.
  useLayoutEffect(() => {
    const before = document.activeElement;
    element.current?.showModal();
    return () => {
      closing.abort();
      if (before instanceof HTMLElement) before.focus();
    };
  }, []);
  const [isBusy, send] = useAction(async () => {
    problem.value = await submit(values.value, closing.signal);
    if (closing.signal.aborted) return; // another dialog may be open by now
    if (problem.value === null) onClose();
  });
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    send();
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    // Many users press Escape by habit after typing a long text, which would then be lost.
    const hasText = fields.some(({ name, kind }) => kind === "long" && values.value[name] !== "");
    if (event.key === "Escape" && hasText) event.preventDefault();
  };
  return (
    <dialog
      ref={element}
      class={isWide === true ? "wide" : ""}
      aria-labelledby={titleId}
      onClose={onClose}
      onKeyDown={onKeyDown}
    >
      <form onSubmit={onSubmit}>
        <h2 id={titleId}>{title}</h2>
        {children}
        {fields.map((field) => (
          <FieldLine
            key={field.name}
            field={field}
            value={values.value[field.name] ?? ""}
            onInput={(text) => (values.value = { ...values.value, [field.name]: text })}
          />
        ))}
        <Problem text={problem.value} />
        <p class="buttons">
          {action !== null && (
            <button
              type="submit"
              class={`button ${isDanger === true ? "danger" : "main"}`}
              disabled={isBusy || isDisabled?.(values.value) === true}
            >
              {action}
            </button>
          )}
          <button type="button" class="button" onClick={onClose}>
            {action === null ? "Close" : "Cancel"}
          </button>
        </p>
      </form>
    </dialog>
  );
}

/** A button that opens a {@link FormDialog}. */
export function FormButton(
  props: Omit<ComponentProps<typeof FormDialog>, "onClose"> &
    Pick<ComponentProps<typeof Button>, "icon" | "kind"> & { readonly label: ComponentChildren },
) {
  const { label, icon, kind, ...dialog } = props;
  const isOpen = useSignal(false);
  return (
    <>
      <Button icon={icon} kind={kind} onClick={() => (isOpen.value = true)}>
        {label}
      </Button>
      {isOpen.value && <FormDialog {...dialog} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

function FieldLine(props: {
  readonly field: Field;
  readonly value: string;
  readonly onInput: (text: string) => void;
}) {
  const { field, value, onInput } = props;
  const { label, kind = "text", prefix, hint, placeholder, autocomplete = "off", isRequired = false } = field;
  const shared = {
    inputMode: kind === "number" ? "numeric" : "text",
    autocapitalize: "none",
    autocomplete,
    spellcheck: false,
    required: isRequired,
    placeholder,
    value,
    onInput: (event: { readonly currentTarget: HTMLInputElement }) => onInput(event.currentTarget.value),
  } as const;
  return (
    <label class="field">
      {label}
      {kind === "long" ? (
        <textarea
          rows={5}
          spellcheck={false}
          autocapitalize="none"
          value={value}
          onInput={(event) => onInput(event.currentTarget.value)}
        />
      ) : (
        <span class="prefixed">
          {prefix !== undefined && <span class="prefix">{visibleKey(prefix)}</span>}
          {kind === "password" ? <input type="password" {...shared} /> : <input type="text" {...shared} />}
        </span>
      )}
      {hint !== undefined && <small>{hint}</small>}
    </label>
  );
}
