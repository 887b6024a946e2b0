// Runs the table of operations on kv.

import { testRows } from "../../../../testing/operations/suite.ts";
import { ROWS } from "../../../../testing/operations/table.ts";

testRows(ROWS.filter((row) => row.isLong !== true));
