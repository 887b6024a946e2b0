// Runs the rows of the table of operations that CI leaves out.

import { testRows } from "../../../../testing/operations/suite.ts";
import { ROWS } from "../../../../testing/operations/table.ts";

testRows(ROWS.filter((row) => row.isInCi !== true));
