/** What the conformance cases leave open on MySQL and MariaDB: batches, polls, sweeps, and the schema and calls of 0.5. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createPool, type Pool } from 'mysql2/promise'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { holdfast } from '../../../../src/node/holdfast.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
} from '../../../../src/testing/engines/index.ts'
import { driverOn } from '../conformance.ts'

const request = (name: string, more = {}) => ({
  name,
  ttlMs: 60_000,
  attemptId: randomUUID(),
  ...more,
})
const line = { fair: false, wake() {} }
const namesOf = (prefix: string) => Array.from({ length: 50 }, (_, index) => `${prefix}${index}`)
const patient = { timeout: 15_000 }

export function leaseCases(engine: 'mariadb' | 'mysql'): void {
  engineSuiteWith(describe, { controlled: true })(engine, `leases in ${engine}`, () => {
    let server: EngineServer
    let admin: Pool
    const stops: (() => Promise<void>)[] = []
    beforeAll(async () => {
      server = await (engine === 'mysql' ? mysqlServer : mariadbServer)()
      admin = createPool(server.url)
    })
    afterEach(() => Promise.all(stops.splice(0).map((stop) => stop())))
    afterAll(async () => {
      await admin.end()
      await server.stop()
    })
    const sql = async (text: string, values = []) => (await admin.query(text, values))[0]

    async function open(options = {}) {
      const pool = createPool(server.url)
      const sent: string[] = []
      pool.pool.on('connection', (connection) => {
        const execute = connection.execute.bind(connection)
        connection.execute = (statement, ...rest) => {
          sent.push(statement.sql)
          return execute(statement, ...rest)
        }
      })
      const node = holdfast({
        namespace: 'n',
        otherwise: driverOn(engine)(pool, options),
        observe: [],
      })
      stops.push(() => node.stop().then(() => pool.end()))
      const store = await node.port('leases')
      await store.read('start')
      const take = async (name: string, more = {}) =>
        (await store.acquire(request(name, more))).lease
      const countSent = (text: string) => sent.splice(0).filter((one) => one.includes(text)).length
      return { node, store, take, countSent }
    }

    test('LK-6: a handover within a process does not overtake a waiter of over 100 ms', async () => {
      const [busy, other] = [await open(), await open()]
      const held = await busy.take('hot', { holder: 'busy' })
      const waiting = request('hot', { line, holder: '等待🔒' })
      await other.store.acquire(waiting)
      await sleep(120)
      await sql('update holdfast_lease_waiter set ends = ends + 60000000') // stands for its heartbeats
      const [waiter] = await busy.store.inspection.waiters('hot')
      expect(waiter.holder).toBe('等待🔒')
      for (const ms of [waiter.waitedMs, (await other.store.read('hot'))[0].heldMs]) {
        expect(ms).toBeGreaterThan(100)
        expect(ms).toBeLessThan(60_000)
      }
      expect((await busy.store.release(held, request('hot', { line }))).next.lease).toBeUndefined()
      expect((await other.store.acquire(waiting)).lease.token).toBeGreaterThan(held.token)
    })

    test('fifty names share their round trips, and a release wakes all their waiters', async () => {
      const [one, other] = [await open(), await open()]
      const names = namesOf('座位🔒')
      const leases = await Promise.all(names.map((name) => one.take(name)))
      expect(one.countSent('lease_exchange')).toBe(1)
      const woken = new Set<string>()
      await Promise.all(
        names.map((name) =>
          other.take(name, { line: { fair: true, wake: () => woken.add(name) } }),
        ),
      )
      await sql('update holdfast_lease_waiter set ends = ends + 60000000')
      const released = await Promise.all(leases.map((lease) => one.store.release(lease)))
      expect(released).toEqual(names.map(() => ({ held: true })))
      expect(one.countSent('lease_exchange')).toBe(1)
      await expect.poll(() => woken.size, patient).toBe(50)
    })

    test('LK-1: batches in opposite orders grant each name once, without a deadlock', async () => {
      const clients = [await open(), await open(), await open()]
      for (let round = 0; round < 4; round += 1) {
        const names = namesOf(`crossed${round % 2}-`)
        const tries = clients.flatMap(({ take }) => names.reverse().map((name) => take(name)))
        const leases = (await Promise.all(tries)).filter(Boolean)
        expect(leases.map(({ name }) => name).sort()).toEqual(names.sort())
        await Promise.all(leases.map((lease, index) => clients[index % 3].store.release(lease)))
      }
      expect((await sql('show engine innodb status'))[0].Status).not.toContain('DEADLOCK')
    })

    test('a row that another transaction holds delays only its own name', async () => {
      const { store, take } = await open()
      await store.release(await take('stuck'))
      const blocker = await admin.getConnection()
      await blocker.query('begin')
      await blocker.query("select * from holdfast_lease where name = '1:n:stuck' for update")
      const [first, stuck, last] = ['first', 'stuck', 'last'].map((name) => take(name))
      expect(await Promise.all([first, last])).toMatchObject([{ name: 'first' }, { name: 'last' }])
      await blocker.query('rollback')
      blocker.release()
      expect(await stuck).toMatchObject({ name: 'stuck' })
    })

    test('names and registry keys compare exactly', async () => {
      const { node, store, take } = await open()
      const names = ['锁', '鎖', '🔒', '🔓', 'e', 'E', 'é', 'e ', '"\\', '锁'.repeat(510)]
        .map((name) => `x/${name}`)
        .sort()
      await Promise.all(names.map((name) => take(name, { holder: '\ud83d' })))
      expect((await store.inspection.list('x/')).names.toSorted()).toEqual(names)
      const registry = await node.port('registry')
      const session = await registry.openSession({ ttlMs: 60_000, owner: '主' })
      for (const name of names) await session.register(name, name)
      expect((await registry.list('x/')).map(({ value }) => value).sort()).toEqual(names)
      expect(await registry.list('x/🔒')).toMatchObject([{ key: 'x/🔒' }])
      await session.close()
    })

    test('LK-1, LK-2: the procedure of 0.5 excludes and is excluded, with growing tokens', async () => {
      const { store, take } = await open()
      const callOld = async (old: string | null, attempt: string | null) =>
        BigInt(
          (
            await sql("call holdfast_lease_exchange('1:n:mixed', ?, null, ?, 60000, '', 1)", [
              old,
              attempt,
            ])
          )[0][0].token,
        )
      const first = await callOld(null, 'a')
      expect(await take('mixed')).toBeUndefined()
      await callOld('a', null)
      const second = await take('mixed')
      expect(second.token).toBeGreaterThan(first)
      expect(await callOld(null, 'b')).toBe(0n)
      await store.release(second)
      expect(await callOld(null, 'b')).toBeGreaterThan(second.token)
    })

    test('G-11: the sweep deletes unused names with their dead waiters', async () => {
      const { take } = await open()
      for (const name of ['old/dead', 'old/dead', 'old/held', 'old/too-dead'])
        await take(name, { line })
      await sql("update holdfast_lease set token = 1 where name like '1:n:old/%'")
      for (const table of ['holder', 'waiter'])
        await sql(`update holdfast_lease_${table} set ends = 1 where name like '%dead'`)
      await sql("call holdfast_lease_sweep_v2('', 1000)")
      const left = (table: string) => sql(`select name from ${table} where name like '1:n:old/%'`)
      await expect.poll(() => left('holdfast_lease'), patient).toEqual([{ name: '1:n:old/held' }])
      expect(await left('holdfast_lease_waiter')).toEqual([])
    })

    test('with migrate: false, leases work on the schema of 0.5, and queue once it is migrated', async () => {
      await open()
      await sql("delete from holdfast_migration where name = 'lease-waiters'")
      await sql('drop table if exists holdfast_lease_waiter, holdfast_registry')
      for (const name of ['step', 'exchange_v2', 'exchange_many', 'sweep_v2'])
        await sql(`drop procedure holdfast_lease_${name}`)
      const { node, store, take } = await open({ migrate: false })
      expect(await Promise.all([take('a'), take('b')])).toMatchObject([
        { name: 'a' },
        { name: 'b' },
      ])
      const waiting = request('a', { line })
      const join = async () => {
        expect((await store.acquire(waiting)).lease).toBeUndefined()
        return store.inspection.waiters('a')
      }
      expect(await join()).toEqual([])
      // Its own migration is not pending.
      await (await node.port('rates')).change({ kind: 'reset', key: 'a' })
      await expect((await node.port('registry')).list('')).rejects.toThrow(/holdfast migrate/)
      await open()
      await expect.poll(join, patient).toHaveLength(1)
    })
  })
}
