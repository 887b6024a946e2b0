import type { ComponentChildren } from "preact";
import { Icon, type IconName } from "./icon.tsx";

/** A text button with an optional icon. */
export function Button(props: {
  readonly onClick: () => void;
  readonly children: ComponentChildren;
  readonly icon?: IconName;
  readonly kind?: "main" | "danger" | "plain" | "danger plain";
  readonly isDisabled?: boolean;
}) {
  const { onClick, children, icon, kind = "normal", isDisabled = false } = props;
  return (
    <button type="button" class={`button ${kind}`} disabled={isDisabled} onClick={onClick}>
      {icon !== undefined && <Icon name={icon} />}
      {children}
    </button>
  );
}

/** An icon-only button. `label` is its accessible name and tooltip. */
export function IconButton(props: {
  readonly onClick: () => void;
  readonly icon: IconName;
  readonly label: string;
}) {
  const { onClick, icon, label } = props;
  return (
    <button type="button" class="icon-button" aria-label={label} title={label} onClick={onClick}>
      <Icon name={icon} />
    </button>
  );
}
