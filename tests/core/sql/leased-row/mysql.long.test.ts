import { describe, expect, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { sqlTransaction } from '../../../../src/api/messaging.ts'
import { engineSuiteWith, mariadbServer } from '../../../../src/api/testing/engines.ts'
import { places } from '../../../orms/places.ts'
import { attemptCases } from './attempt-cases.ts'
import { fenceCases, run, setUp, usePlace } from './cases.ts'

async function withSnapshotIsolation() {
  const { url, stop } = await mariadbServer({ settings: { 'innodb-snapshot-isolation': 'ON' } })
  return { url, stop, driver: () => mariadb(url) }
}

for (const [engine, start] of Object.entries({
  mariadb: withSnapshotIsolation,
  mysql: places.mysql,
})) {
  engineSuiteWith(describe, { controlled: true })(engine, `leased rows on ${engine}`, () => {
    const place = usePlace('mysql', start)
    fenceCases(place)
    attemptCases(place)

    test.each([/^select/i, /^(?!insert)/i])(
      'a wrapper can recognise reads by %s',
      async (isRead) => {
        const { acquire, begin } = setUp(place)
        const held = await acquire()
        await begin(async (tx) => {
          async function query(text, values) {
            const [rows] = await tx.query(text, values)
            return isRead.test(text) ? { rows } : { rows: [], rowCount: rows.affectedRows ?? 0 }
          }
          const joined = sqlTransaction({ dialect: 'mysql', query })
          await held.fence(joined)
          expect(await run(joined, "SELECT token FROM holdfast_fence WHERE space = ''")).toEqual([])
        }).commit()
      },
    )
  })
}
