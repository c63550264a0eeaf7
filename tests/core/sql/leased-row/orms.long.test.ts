import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { engineSuiteWith, mysqlServer } from '../../../../src/api/testing/engines.ts'
import { clients } from '../../../orms/clients.mjs'
import { installOrms } from '../../../orms/install.mjs'
import { orms, requireIn } from '../../../orms/orms.mjs'
import { places } from '../../../orms/places.ts'
import { expectReported, expectTakeover, fenceCases, run, setUp, usePlace } from './cases.ts'

// After a failed commit it keeps its connection, so its pool would never end.
const { 'Kysely with startTransaction': _, ...onPostgres } = clients.postgres
const byDialect = { ...clients, postgres: onPostgres }

for (const engine of ['postgres', 'mariadb', 'mysql']) {
  engineSuiteWith(describe, { controlled: true })(engine, `leased rows on ${engine}`, () => {
    const dialect = engine === 'postgres' ? engine : 'mysql'
    const place = usePlace(dialect, () => installOrms(dialect).then(() => places[engine]()))
    test.each(Object.entries({ ...orms, ...byDialect[dialect] }))(
      'a takeover with %s',
      (name, open) => {
        // These do not show their connection.
        const max = dialect === 'mysql' && /Prisma|MikroORM/.test(name) ? 2 : 1
        const engines =
          dialect === 'mysql' && /Kysely/.test(name) ? { database: place.driver() } : {}
        return expectTakeover(setUp(place, { open, max, ...engines }))
      },
    )
    test('many nodes take over at once', async () => {
      const nodes = Array.from({ length: 20 }, () => setUp(place))
      // In InnoDB, those that wait for neighbouring inserts can deadlock when these roll back.
      for (const { acquire, begin } of nodes) {
        const held = await acquire()
        await begin(held.fence).commit()
        await held.release()
      }
      await Promise.all(nodes.map(expectTakeover))
    })
    if (dialect !== 'postgres') return
    test.each(Object.entries({ ...orms, ...clients.postgres }))(
      '%s ends a holder without a gate',
      async (name, open) => {
        const engines = /Kysely|postgres.js/.test(name) ? { database: place.driver() } : {}
        const given = setUp(place, { open, max: /Prisma|MikroORM/.test(name) ? 2 : 1, ...engines })
        const { fenced, release } = await given.acquire()
        const frozen = await setUp(place).freeze((tx) =>
          run(
            tx.on('error', () => {}),
            'INSERT INTO holdfast_fence VALUES (?, ?, 1)',
            fenced.space,
            fenced.name,
          ),
        )
        await sleep(500) // the transaction must be older than the next lease
        await release()
        await given.begin((await given.acquire()).fence).commit()
        await expect(frozen.commit()).rejects.toThrow()
      },
    )
    test.each(['postgres.js', 'Drizzle over postgres.js'])(
      '%s 3 is only reported',
      async (name) => {
        const url = `${place.url}?application_name=shop`
        const given = setUp(place, {
          open: () => clients.postgres[name]({ dialect, url, set: 'previous' }, 1),
        })
        const old = await given.acquire()
        const frozen = await given.freeze(old.fence)
        await old.release()
        await expectReported(given, frozen, given.begin((await given.acquire()).fence))
      },
    )
    test.each(['postgres.js', 'Drizzle over postgres.js'])(
      '%s 3 sends no more of a fenced transaction after its session has ended',
      async (name) => {
        const loaded = requireIn('previous')('postgres')
        let onclose: (id: number) => void
        const closed = new Promise((resolve) => {
          onclose = resolve
        })
        const sql = (loaded.default ?? loaded)(place.url, { max: 1, onclose })
        onTestFinished(() => sql.end({ timeout: 0 }))
        const drizzle = () =>
          requireIn('previous')('drizzle-orm/postgres-js').drizzle({ client: sql })
        const held = await setUp(place).acquire()
        let rest: Promise<PromiseSettledResult<unknown>[]>
        async function stall(tx, send, nested) {
          await held.fence(tx)
          await send('SET LOCAL idle_in_transaction_session_timeout = 50')
          rest = closed.then(async () => {
            const beforeReconnect = await Promise.allSettled([send('SELECT 1')])
            await sql`SELECT 1`
            return [...beforeReconnect, ...(await Promise.allSettled([send('SELECT 1'), nested()]))]
          })
          await rest
        }
        const ended =
          name === 'postgres.js'
            ? sql.begin((tx) => stall(tx, tx.unsafe, () => tx.savepoint(() => {})))
            : drizzle().transaction((tx) =>
                stall(
                  tx,
                  (text) => tx.execute(text),
                  () => tx.transaction(async () => {}),
                ),
              )
        await expect(ended).rejects.toThrow()
        expect((await rest).map(({ status }) => status)).toEqual(Array(3).fill('rejected'))
        expect(await sql.begin((tx) => held.fence(tx).then(() => 'committed'))).toBe('committed')
      },
    )
  })
}

engineSuiteWith(describe, { controlled: true })('mysql', 'with the Performance Schema', () => {
  fenceCases(
    usePlace('mysql', async () => {
      const { url, stop } = await mysqlServer({ settings: { 'performance-schema': 'ON' } })
      return { url, stop, driver: () => mysql(url) }
    }),
  )
})
