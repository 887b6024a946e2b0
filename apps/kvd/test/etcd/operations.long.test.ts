// Runs the rows of the table of operations that are too slow for CI.

import { testRows } from "../../../../testing/operations/suite.ts";
import { ROWS } from "../../../../testing/operations/table.ts";

testRows(ROWS.filter((row) => row.isLong === true));
