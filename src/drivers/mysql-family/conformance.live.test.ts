/** The conformance cases of every port on a real MariaDB. */
import { conformsOn } from '../../../tests/drivers/mysql-conformance.ts'

conformsOn('mariadb')
