/** How to start a server of MariaDB or MySQL, and make it a GTID replica of another. */
import { mariadbServer, mysqlServer } from '../../../src/api/testing/engines.ts'

export const replicating = {
  mariadb: {
    start: mariadbServer,
    follow: (port: number) => `CHANGE MASTER TO master_host = '127.0.0.1', master_port = ${port},
      master_user = 'root', master_use_gtid = slave_pos`,
  },
  mysql: {
    start: mysqlServer,
    follow: (
      port: number,
    ) => `CHANGE REPLICATION SOURCE TO source_host = '127.0.0.1', source_port = ${port},
      source_user = 'root', source_auto_position = 1`,
  },
}
