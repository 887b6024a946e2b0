import { isValidElement, toChildArray, type ComponentChildren } from "preact";
import { expect, test } from "vitest";
import { visible, visibleKey, visibleParts, visibleStart } from "./whitespace.ts";

/** Returns what the user sees, or without `isSeen`, the text in the DOM. */
function textOf(children: ComponentChildren, isSeen: boolean): string {
  const texts = toChildArray(children).map((child) => {
    if (!isValidElement(child)) return String(child);
    const props: { children: ComponentChildren; "data-marks"?: string } = child.props;
    return (isSeen ? props["data-marks"] : undefined) ?? textOf(props.children, isSeen);
  });
  return texts.join("");
}

test.each([
  [visible(" \ta b\u00a0\u2003\r\n"), "·→a b°□←↵", " \ta b\u00a0\u2003\r\n"],
  [visible("  "), "··", "  "],
  [visible(" ".repeat(500)), `${"·".repeat(80)}…`, " ".repeat(500)],
  [visibleKey("/a /b c/ d"), "/a·/b c/·d", "/a /b c/ d"],
  [visibleStart(" a b", 3), "·a …", " a …"],
  [visibleParts([" a ", "", ""]), "·a·", " a "],
  [visibleParts(["a ", " ", "b\n"]), "a ·b↵", "a  b\n"],
  [visibleParts(["", "", " a"]), "·a", " a"],
])("marks only outer whitespace, and keeps the text (%#)", (children, seen, text) => {
  expect([textOf(children, true), textOf(children, false)]).toEqual([seen, text]);
});
