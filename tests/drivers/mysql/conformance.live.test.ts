/** The conformance cases of every port on a real MySQL 8.4. */
import { conformsOn } from '../mysql-family/conformance.ts'

conformsOn('mysql')
