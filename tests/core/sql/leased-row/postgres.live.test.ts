import { describe, expect, test } from 'vitest'
import { fence } from '../../../../src/api/coordination.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlTransaction } from '../../../../src/api/messaging.ts'
import { engineSuiteWith, postgresProfile } from '../../../../src/api/testing/engines.ts'
import { clients } from '../../../orms/clients.mjs'
import { attemptCases } from './attempt-cases.ts'
import { expectReported, expectTakeover, fenceCases, run, setUp, usePlace } from './cases.ts'

engineSuiteWith(describe, { controlled: true })(
  ['postgres', 'pgbouncer'],
  'leased rows behind PgBouncer',
  () => {
    const place = usePlace('postgres', async () => {
      const { url, ownerUrl, stop } = await postgresProfile('pooled')
      return { url, ownerUrl, stop, driver: () => postgres(ownerUrl) }
    })
    fenceCases(place)
    attemptCases(place)

    test("an operator's row lock is awaited until the session's own lock_timeout", async () => {
      const { node, acquire, begin, freeze } = setUp(place)
      const old = await acquire()
      await begin(old.fence).commit()
      const operator = await freeze((tx) =>
        run(tx, 'SELECT FROM holdfast_fence WHERE space = ? FOR UPDATE', node.namespace),
      )
      await old.release()
      const held = await acquire()
      const waiter = begin((tx) =>
        tx.query('SET LOCAL lock_timeout = 800').then(() => held.fence(tx)),
      )
      await expect(waiter.done).rejects.toMatchObject({ code: '55P03' })
      await operator.commit()
    })

    const named = () => ({ ...place, url: `${place.url}?application_name=shop`, set: '../..' })
    test('a holder on Kysely is ended, and survives without an error listener', () =>
      expectTakeover(setUp(place, { open: () => clients.postgres.Kysely(named(), 1) })))

    test('the fence of a free row reads no other table', async () => {
      const { acquire, begin } = setUp(place)
      const held = await acquire()
      const select =
        'SELECT relation::regclass::text AS name FROM pg_lock_status() WHERE pid = pg_backend_pid() AND relation > 0'
      const used = await begin((tx) => held.fence(tx).then(() => run(tx, select))).done
      expect(used.filter(({ name }) => !name.includes('holdfast_fence'))).toEqual([])
    })

    const open = clients.postgres['postgres.js']
    test('a holder on postgres.js 4 is ended', () => expectTakeover(setUp(place, { open })))

    test.each(['a wrapper', 'a plain statement'])(
      'postgres.js under %s may reconnect, and is only reported',
      async (under) => {
        const given = setUp(place, { open: () => open(named(), 1), database: place.driver() })
        const old = await given.acquire()
        const { space, name } = old.fenced
        const frozen = await given.freeze((sql) => {
          const query = async (text, values) => ({ rows: await sql.unsafe(text, values) })
          return under === 'a wrapper'
            ? old.fence(sqlTransaction({ dialect: 'postgres', query }))
            : sql`INSERT INTO holdfast_fence VALUES (${space}, ${name}, 1)`
        })
        await old.release()
        const waiter = given.begin((await given.acquire()).fence)
        expect((await expectReported(given, frozen, waiter)).remedy).toContain('postgres.js 3')
      },
    )

    test('many fences in one transaction do not fill the lock table', async () => {
      const { node, begin } = setUp(place)
      await begin(async (tx) => {
        for (let key = 0; key < 70; key++)
          await fence(tx, { space: node.namespace, name: `${key}`, token: 1n })
        expect(
          (await run(tx, 'SELECT FROM pg_locks WHERE pid = pg_backend_pid()')).length,
        ).toBeLessThan(64)
      }).commit()
    })
  },
)
