/** The cache cases on MariaDB. The long tests add the slow ones, and MySQL. */
import { conformsOn } from '../conformance.ts'

conformsOn('mariadb', {
  port: 'cache',
  skip: (name) => (/restart|silent/.test(name) ? 'runs in the long tests' : undefined),
})
