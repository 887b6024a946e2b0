// Draws a Mermaid diagram in the current color scheme. It loads Mermaid's prebuilt script on first use, which keeps
// Mermaid out of the site's build and off the pages without diagrams.

import { useData } from "vitepress";
import { defineComponent, h, onMounted, ref, watch } from "vue";

declare const mermaid: {
  initialize(config: object): void;
  render(id: string, source: string): Promise<{ svg: string }>;
};

/** Compact layouts, which stay legible on a phone. */
const LAYOUT = {
  look: "classic",
  fontFamily: "system-ui, sans-serif",
  flowchart: { nodeSpacing: 20, rankSpacing: 36, padding: 10, minNodeWidth: 0, wrappingWidth: 200 },
  sequence: { width: 90, height: 40, actorMargin: 30, diagramMarginX: 10, mirrorActors: false },
};

let loaded: Promise<unknown> | undefined;
let nextId = 0;

export const MermaidDiagram = defineComponent({
  props: { source: { type: String, required: true } },
  setup(props) {
    const { isDark } = useData();
    const svg = ref("");
    async function draw(): Promise<void> {
      await (loaded ??= loadScript("/mermaid.js"));
      mermaid.initialize({ ...LAYOUT, startOnLoad: false, theme: isDark.value ? "dark" : "neutral" });
      svg.value = (await mermaid.render(`diagram-${nextId++}`, props.source)).svg;
    }
    onMounted(draw);
    watch(isDark, draw);
    return () => h("figure", { class: "diagram", innerHTML: svg.value });
  },
});

function loadScript(src: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const script = Object.assign(document.createElement("script"), { src });
    script.addEventListener("load", resolve);
    script.addEventListener("error", () => reject(new Error(`cannot load ${src}`)));
    document.head.append(script);
  });
}
