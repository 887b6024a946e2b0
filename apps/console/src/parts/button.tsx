import type { ComponentChildren } from "preact";
import { useAction } from "./clicks.ts";
import { Icon, type IconName } from "./icon.tsx";

/** A text button with an optional icon. It is disabled while a promise from `onClick` is pending. */
export function Button(props: {
  readonly onClick: () => unknown;
  readonly children: ComponentChildren;
  readonly icon?: IconName | undefined;
  readonly kind?: "main" | "danger" | "plain" | "danger plain" | undefined;
  readonly isDisabled?: boolean;
}) {
  const { onClick, children, icon, kind = "normal", isDisabled = false } = props;
  const [isBusy, start] = useAction(onClick);
  return (
    <button type="button" class={`button ${kind}`} disabled={isDisabled || isBusy} onClick={start}>
      {icon !== undefined && <Icon name={icon} />}
      {children}
    </button>
  );
}

/** An icon-only button. `label` is its accessible name and tooltip. */
export function IconButton(props: {
  readonly onClick: () => unknown;
  readonly icon: IconName;
  readonly label: string;
}) {
  const { onClick, icon, label } = props;
  const [, start] = useAction(onClick);
  return (
    <button type="button" class="icon-button" aria-label={label} title={label} onClick={start}>
      <Icon name={icon} />
    </button>
  );
}
