/**
 * A new, empty database of each kind, for `ormCases` and `jobCases`.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mariadb } from '../../src/drivers/mariadb/index.ts'
import { mysql } from '../../src/drivers/mysql/index.ts'
import { postgres } from '../../src/drivers/postgres/index.ts'
import { sqlite } from '../../src/drivers/sqlite/index.ts'
import { mariadbServer, mysqlServer, postgresServer } from '../../src/testing/engines/index.ts'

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
