/** Busy pools, unusual options, resets and failovers on MariaDB, MySQL 8.4 and MySQL 9. */
import { mysqlEngines } from '../../../tests/drivers/mysql-conformance.ts'
import { productionCases } from '../../../tests/drivers/mysql-production.ts'

for (const engine of mysqlEngines) productionCases(engine)
