// Runs a restart, a failover and a restore from the table of operations.

import { testRows } from "../../../../testing/operations/suite.ts";
import { ROWS } from "../../../../testing/operations/table.ts";

testRows(ROWS.filter((row) => row.isInCi === true));
