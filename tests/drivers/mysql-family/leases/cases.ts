/** What the conformance cases leave open on MySQL and MariaDB: batches, polls and sweeps. Rate limits and queues share the server. */

import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createPool, type Pool } from 'mysql2/promise'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { queue } from '../../../../src/api/messaging.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
} from '../../../../src/api/testing/engines.ts'
import { procedureName } from '../../../../src/drivers/mysql-family/schema.ts'
import { nowUs } from '../../../../src/drivers/mysql-family/sql.ts'
import { holdfast } from '../../../../src/node/holdfast.ts'
import { driverOn } from '../conformance.ts'
import { statusOf } from '../jobs.ts'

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

    async function open() {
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
        otherwise: driverOn(engine)(pool),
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

    test("LK-1: a waiter that gives up leaves the holder's lease", async () => {
      const { store, take } = await open()
      const { token } = await take('kept')
      const waiting = request('kept', { line })
      await store.acquire(waiting)
      await store.withdraw('kept', waiting.attemptId)
      expect(await store.read('kept')).toMatchObject([{ token }])
      expect(await store.inspection.waiters('kept')).toEqual([])
    })

    test('LK-1: a batch grants only free names, and releases only its own leases', async () => {
      const [{ store, take }, other] = [await open(), await open()]
      const setOf = (name: string) => `set-${name}`
      const [own, stale, expired, awaited] = await Promise.all(
        ['own', 'stale', 'expired', 'awaited', 'held', 'lapsed'].map((name) => take(setOf(name))),
      )
      await other.take(awaited.name, { line })
      const reserved = await take('set-reserved')
      await other.take(reserved.name, { line: { ...line, fair: true } })
      await store.release(reserved)
      await sql('update holdfast_lease_waiter set ends = ends + 60000000')
      await sql(
        "update holdfast_lease_holder set ends = 1 where name in ('1:n:set-expired', '1:n:set-lapsed')",
      )
      const ahead = 2n ** 62n
      await sql(`insert into holdfast_lease values ('1:n:set-ahead', ${ahead})`)

      const leases = [own, { ...stale, token: stale.token - 1n }, expired, awaited]
      const [released, taken] = await Promise.all([
        Promise.all(leases.map((lease) => store.release(lease))),
        Promise.all(
          ['new', 'lapsed', 'ahead', 'held', 'reserved'].map((name) => take(setOf(name))),
        ),
      ])
      expect(released.map(({ held }) => held)).toEqual([true, false, false, true])
      expect(taken.map(Boolean)).toEqual([true, true, true, false, false])
      expect(taken[2].token).toBe(ahead + 1n)
      expect(await store.read('set-new')).toMatchObject([{ token: taken[0].token }])
      expect(
        await sql("select 1 from holdfast_lease where name = '1:n:set-new' and token = ?", [
          taken[0].token,
        ]),
      ).toHaveLength(1)
      expect(await store.read(own.name)).toEqual([])
      expect(await store.read(stale.name)).toHaveLength(1)
      const [turn] = await sql(
        `select ends - ${nowUs} as us from holdfast_lease_waiter where name = '1:n:set-awaited'`,
      )
      expect(turn.us).toBeLessThanOrEqual(1_000_000)
    })

    test('a batch of rate limits decides as its requests would one by one', async () => {
      const { node } = await open()
      const rates = await node.port('rates')
      const everyMs = 2_592_000_000
      async function decide(prefix: string, isBatch: boolean) {
        const limit = (key: string, algorithm: string, count: number, cost = 1) => {
          return { key: prefix + key, algorithm, count, everyMs, burst: count, cost }
        }
        const hot = [limit('hot', 'bucket', 7, 2)]
        const window = [limit('window', 'fixed-window', 3)]
        const pair = [limit('wide', 'sliding-window', 9), limit('narrow', 'bucket', 2)]
        const changed = [limit('changed', 'fixed-window', 4)]
        const blocked = [limit('blocked', 'bucket', 9)]
        await rates.take([limit('changed', 'bucket', 9, 2)])
        await rates.take(window)
        await rates.change({ kind: 'block', key: `${prefix}blocked`, forMs: 60_000 })
        const round = [hot, window, pair, changed, blocked]
        const between = [[limit('hot', 'bucket', 7)], [pair[0]], [limit('peek', 'bucket', 1, 0)]]
        const results = []
        for (const limits of [...round, ...round, ...between, ...round, ...round])
          results.push(isBatch ? rates.take(limits) : await rates.take(limits))
        await Promise.all(results)
        for (const limits of round) results.push(await rates.take(limits))
        return (await Promise.all(results)).map(({ allowed, limits }) => [
          allowed,
          ...limits.map(({ remaining }) => remaining),
        ])
      }
      expect(await decide('batch-', true)).toEqual(await decide('single-', false))
    })

    test('a batch needs no write for each free name, or for each take of a hot key', async () => {
      const { node, store, take } = await open()
      const rates = await node.port('rates')
      async function countWrites(): Promise<number> {
        const rows = await sql(
          "show global status where variable_name rlike '^Com_(insert|update|delete)'",
        )
        return rows.reduce((sum, row) => sum + Number(row.Value), 0)
      }
      const before = await countWrites()
      const leases = await Promise.all(namesOf('counted').map((name) => take(name)))
      await Promise.all(leases.map((lease) => store.release(lease)))
      const limit = { key: 'counted', algorithm: 'bucket', count: 99, burst: 99, everyMs: 60_000 }
      await Promise.all(leases.map(() => rates.take([{ ...limit, cost: 1 }])))
      expect((await countWrites()) - before).toBeLessThan(25)
    })

    test('a queue reads none of its delayed messages, even with stale statistics', async () => {
      const { node } = await open()
      await sql('alter table holdfast_queue_message stats_auto_recalc = 0')
      await sql('analyze table holdfast_queue_message')
      const mail = queue<number>(node, 'mail')
      const handled: number[] = []
      const later = Array.from({ length: 1_000 }, () => ({ payload: 0, delayMs: 3_600_000 }))
      await node.start()
      for (let page = 0; page < 4; page += 1) await mail.sendAll(later)
      await sql('flush tables holdfast_queue_message')
      const countReads = () => statusOf(admin, 'global', 'Handler_read_next')
      const before = await countReads()
      mail.consume((payload) => void handled.push(payload), { concurrency: 1 })
      await mail.sendAll([1, 2, 3].map((payload) => ({ payload })))
      await expect.poll(() => handled, patient).toEqual([1, 2, 3])
      await sleep(200) // for some idle polls
      expect((await countReads()) - before).toBeLessThan(4_000)
    })

    test('a row that another transaction holds delays only its own name', async () => {
      const { store, take } = await open()
      await store.release(await take('stuck'))
      const blocker = await admin.getConnection()
      await blocker.query('begin')
      await blocker.query("select * from holdfast_lease where name = '1:n:stuck' for update")
      const free = ['first', 'second', 'third', 'last']
      const [stuck, ...others] = ['stuck', ...free].map((name) => take(name))
      expect(await Promise.all(others)).toMatchObject(free.map((name) => ({ name })))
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

    test('G-11: the sweep deletes unused names with their dead waiters', async () => {
      const { take } = await open()
      for (const name of ['old/dead', 'old/dead', 'old/held', 'old/too-dead'])
        await take(name, { line })
      await sql("update holdfast_lease set token = 1 where name like '1:n:old/%'")
      for (const table of ['holder', 'waiter'])
        await sql(`update holdfast_lease_${table} set ends = 1 where name like '%dead'`)
      await sql(`call ${procedureName('holdfast_lease_sweep')}('', 1000)`)
      const left = (table: string) => sql(`select name from ${table} where name like '1:n:old/%'`)
      await expect.poll(() => left('holdfast_lease'), patient).toEqual([{ name: '1:n:old/held' }])
      expect(await left('holdfast_lease_waiter')).toEqual([])
    })
  })
}
