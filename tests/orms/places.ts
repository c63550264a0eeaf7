/**
 * A new, empty database of each kind, for `ormCases` and `jobCases`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { mysql } from '../../src/api/drivers/mysql.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { mariadbServer, mysqlServer, postgresServer } from '../../src/api/testing/engines.ts'

const onServer = (start, driver) => async () => {
  const server = await start()
  return { url: server.url, driver: () => driver(server.url), stop: () => server.stop() }
}

export const places = {
  postgres: onServer(() => postgresServer({ settings: { deadlock_timeout: '50ms' } }), postgres),
  mariadb: onServer(mariadbServer, mariadb),
  mysql: onServer(mysqlServer, mysql),
  async sqlite() {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-orms-'))
    return {
      url: join(folder, 'shop.db'),
      driver: () => sqlite(join(folder, 'holdfast.db')),
      stop: () => rmSync(folder, { recursive: true }),
    }
  },
}
