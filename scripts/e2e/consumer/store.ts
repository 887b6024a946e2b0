import { open, readFile } from "node:fs/promises";
import type { ListingSink, NodeExtern } from "@kv/store";
const SNAPSHOT = `store-${process.pid}.json`;
const file = await open(SNAPSHOT, "w");
const print = ({ key, nodes }: NodeExtern): void => console.log(`\n${key} ${nodes?.length}`);
const sink: ListingSink = { file: () => undefined, enter: () => undefined, leave: () => undefined };

// @kv/store 1

// @kv/store 2
await file.close();
process.stdout.write(await readFile(SNAPSHOT));

// @kv/store 3
