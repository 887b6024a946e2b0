// Line icons in the text colour. They are hidden from screen readers because each has a label.

const PATHS = {
  chevron: "m6 4 4 4-4 4",
  folder: "M2 4.5v8h12v-7H8L6.5 4H2z",
  file: "M4 2h5l3 3v9H4zM9 2v3h3",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM10.5 10.5 14 14",
  theme: "M8 2a6 6 0 1 0 6 6 4.5 4.5 0 0 1-6-6z",
  visible: "M1.5 8Q4 3.5 8 3.5t6.5 4.5Q12 12.5 8 12.5T1.5 8zM8 6a2 2 0 1 0 0 4 2 2 0 0 0 0-4z",
  masked: "M1.5 8Q4 3.5 8 3.5t6.5 4.5Q12 12.5 8 12.5T1.5 8zM3 14 13 2",
  copy: "M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3",
  trash: "M2.5 4h11M6 4V2.5h4V4M4 4l.7 10h6.6L12 4M6.5 6.5v5M9.5 6.5v5",
  edit: "m10.5 3 2.5 2.5L5.5 13 2.5 13.5 3 10.5z",
  history: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 4.5V8l2.5 1.5",
  plus: "M8 3v10M3 8h10",
  down: "M8 2.5v8M4.5 7.5 8 11l3.5-3.5M3 13.5h10",
  up: "M8 11V3M4.5 6 8 2.5 11.5 6M3 13.5h10",
  close: "m4 4 8 8M12 4l-8 8",
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { readonly name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
