/** Branches and the TCC fence on real servers: late prepares, heuristic ends, busy pools, and what is refused. */
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { participant, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { isRefusal } from '../../../../src/core/errors/errors.ts'
import type { BranchDatabase, BranchStore } from '../../../../src/core/ports/database-store.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { until } from '../../../../src/testing/engines/until.ts'

interface Tx {
  query(text: string): Promise<unknown>
}

const engineSuite = engineSuiteWith(describe, { controlled: true })
let accounts = 0

function poolOf(url: string) {
  const pool = url.startsWith('mysql')
    ? mysql.createPool({ uri: url, connectionLimit: 5 })
    : new pg.Pool({ connectionString: url, max: 5 }).on('error', () => {})
  onTestFinished(() => pool.end())
  const database: Driver<'records' | 'database'> & BranchDatabase<Tx> =
    pool instanceof pg.Pool ? postgres(pool) : mariadb(pool)
  const connect = (): Promise<Tx & { release(): void }> =>
    pool instanceof pg.Pool ? pool.connect() : pool.getConnection()
  return { database, connect }
}

/** An account of its own, and a node whose records share the small pool. */
async function fixture({ url }: EngineServer) {
  const { database, connect } = poolOf(url)
  const id = ++accounts
  const node = holdfast({ namespace: `n${id}`, records: database, database, observe: [] })
  onTestFinished(() => node.stop())
  const port = await node.port('database')
  const query = async (text: string) => (await port.run({ text, values: [] })).rows
  await query('CREATE TABLE IF NOT EXISTS account (id INT PRIMARY KEY, cents INT)')
  await query(`INSERT INTO account VALUES (${id}, 0)`)
  const store = database.branches(node.runtime) as BranchStore<Tx>
  return {
    node,
    database,
    connect,
    store,
    add: async (tx: Tx, cents = 1) =>
      void (await tx.query(`UPDATE account SET cents = cents + ${cents} WHERE id = ${id}`)),
    balance: async () => (await query(`SELECT cents FROM account WHERE id = ${id}`))[0]?.cents,
    finish: (...values: Parameters<typeof store.finish>) =>
      until('it is finished', 60_000, () => store.finish(...values)),
  }
}

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `on ${engine}`, () => {
    let server: EngineServer
    beforeAll(async () => {
      server = await start()
    })
    afterAll(() => server.stop())

    it('TP-3, TP-4: anybody finishes a prepared branch, and its end is remembered', async () => {
      const { store, add, balance, finish } = await fixture(server)
      const id = { key: 'remembered', label: 'order-1' }
      const branch = await store.begin(id)
      await add(branch.tx)
      await branch.prepare()
      expect([await store.prepared(), await balance()]).toEqual([[id], 0])
      expect(await store.read?.(id.key)).toBeUndefined()
      expect([await finish(id, 'committed'), await finish(id, 'rolled-back')]).toEqual([
        'committed',
        'committed',
      ])
      branch.abandon()
      expect([await store.prepared(), await balance()]).toEqual([[], 1])
      expect(await store.read?.(id.key)).toBe('committed')
      await store.forget(Date.now() - 3_600_000)
      expect(await store.note(id.key, 'new')).toBe('committed')
      await store.forget(Date.now() + 1_000)
      expect(await store.note(id.key, 'new')).toBe('new')
    })

    it('a copy of a database has another id, so it cannot acknowledge a rollback', async () => {
      const { node, store } = await fixture(server)
      const id = await store.identify?.()
      const port = await node.port('database')
      await port.run({ text: 'CREATE DATABASE copied', values: [] })
      const storeAt = (url: string) => poolOf(url).database.branches(node.runtime)
      const copy = storeAt(Object.assign(new URL(server.url), { pathname: '/copied' }).href)
      await copy.note('identity', await store.note('identity', ''))
      expect(await copy.identify?.()).not.toBe(id)
      expect(await storeAt(server.url).identify?.()).toBe(id)
    })

    it('a branch is finished although statements that wait for its row fill the pool', async () => {
      const { store, connect, add, balance, finish } = await fixture(server)
      const id = { key: 'popular', label: '' }
      const branch = await store.begin(id)
      await add(branch.tx)
      await branch.prepare()
      branch.abandon()
      const all = await Promise.all(Array.from({ length: 5 }, connect))
      const blocked = Promise.all(all.map((tx) => add(tx).finally(() => tx.release())))
      expect(await finish(id, 'committed')).toBe('committed')
      await blocked
      expect(await balance()).toBe(6)
    })

    it.each(['open', 'unseen'])(
      'TP-3: a branch that was rolled back while %s cannot prepare',
      async (key) => {
        const { store, finish } = await fixture(server)
        const id = { key, label: '' }
        const early = key === 'open' ? await store.begin(id) : undefined
        expect(await finish(id, 'rolled-back')).toBe('rolled-back')
        const branch = early ?? (await store.begin(id))
        await expect(branch.prepare().finally(branch.abandon)).rejects.toThrow()
        expect(await store.prepared()).toEqual([])
      },
    )

    it('TP-5: a branch that somebody rolled back by hand makes the end mixed', async () => {
      const { node, store, add, finish } = await fixture(server)
      const begin: typeof store.begin = async (id) => {
        const branch = await store.begin(id)
        return {
          ...branch,
          prepare: () => branch.prepare().then(async () => void (await finish(id, 'rolled-back'))),
        }
      }
      const database = { branches: () => ({ ...store, begin }) }
      const pay = twoPhaseCommit(node, 'pay', { version: 1 }).step('a', {
        database,
        run: (_, { tx }) => add(tx),
      })
      expect(await pay.run(1)).toEqual({
        status: 'mixed',
        reason: 'the decision is committed, but step "a" is rolled-back',
      })
    })

    it('more transactions than connections meet at one row, and all commit', async () => {
      const { node, database, add, balance } = await fixture(server)
      const pay = twoPhaseCommit(node, 'pay', { version: 1 }).step('a', {
        database,
        run: (_, { tx }) => add(tx),
      })
      await Promise.all(Array.from({ length: 30 }, () => pay.run(1)))
      expect(await balance()).toBe(30)
    })

    it('TP-6: a step that hangs, throws or returns a symbol rolls back and frees its locks', async () => {
      const { node, database, add, balance } = await fixture(server)
      const sleep = engine === 'postgres' ? 'SELECT pg_sleep(600)' : 'SELECT SLEEP(600)'
      const pay = twoPhaseCommit<string>(node, 'pay', { version: 1, timeoutMs: 500 }).step('a', {
        database,
        run: (text, { tx }) =>
          add(tx)
            .then(() => tx.query(text))
            .then(() => Symbol()),
      })
      for (const text of [sleep, 'nonsense', 'SELECT 1'])
        expect((await pay.run(text)).status).toBe('rolled-back')
      await twoPhaseCommit(node, 'next', { version: 1 })
        .step('a', { database, run: (_, { tx }) => add(tx) })
        .run(1)
      expect(await balance()).toBe(1)
    })

    it('a step cannot commit by itself, and an error that it caught is named', async () => {
      const { node, database, add, balance } = await fixture(server)
      const pay = twoPhaseCommit<string[]>(node, 'pay', { version: 1 }).step('a', {
        database,
        async run(statements, { tx }) {
          await add(tx)
          for (const text of statements) await tx.query(text).catch(() => {})
        },
      })
      expect((await pay.run(['BEGIN', 'COMMIT', 'COMMIT', 'ROLLBACK'])).status).toBe('rolled-back')
      if (engine === 'postgres')
        expect((await pay.run(['nonsense'])).reason).toContain('the step caught an error')
      expect(await balance()).toBe(0)
    })

    it('TC-2, TC-4, TC-7: tries, confirms and cancels that race take effect once', async () => {
      const { node, database, connect, add, balance } = await fixture(server)
      const holds = participant(node, 'holds', { database })
      await node.start()
      async function call(
        verb: 'apply' | 'confirm' | 'undo',
        id: string,
        side = holds,
      ): Promise<void> {
        const tx = await connect()
        try {
          await tx.query('BEGIN')
          await (side[verb] as typeof side.undo)(tx, id, () =>
            add(tx, { apply: 1, confirm: 100, undo: -1 }[verb]),
          )
          await tx.query('COMMIT')
        } catch (error) {
          await tx.query('ROLLBACK')
          if (!isRefusal(error)) throw error
        } finally {
          tx.release()
        }
      }
      for (let round = 0; round < 20; round += 1) {
        const verbs = ['apply', 'undo', 'apply', 'undo'] as const
        await Promise.all(verbs.slice(round % 2).map((verb) => call(verb, `r${round}`)))
      }
      expect(await balance()).toBe(0)
      for (const verb of ['apply', 'confirm', 'apply'] as const)
        await Promise.all([call(verb, 'Tür'), call(verb, 'Tür')])
      expect(await balance()).toBe(101)
      const brief = participant(node, 'brief', { retainMs: 1_000 })
      await call('undo', 'Tür', brief)
      await until('the tombstone is purged', 60_000, async () => {
        await call('apply', 'Tür', brief)
        return (await balance()) === 102
      })
      await expect(call('undo', 'Tür')).rejects.toThrow('is confirmed, so it cannot be undone')
      await expect(call('confirm', 'r0')).rejects.toThrow('is undone, so it cannot be confirmed')
    })
  })
}

async function expectRefused(server: EngineServer, url: string, why: string): Promise<void> {
  const { database } = poolOf(url)
  const { node } = await fixture(server)
  twoPhaseCommit(node, 'pay', { version: 1 }).step('a', { database, run: () => 1 })
  await expect(node.start()).rejects.toMatchObject({
    code: 'configuration',
    message: expect.stringContaining(why),
  })
  await node.stop()
}

engineSuite('postgres', 'without prepared transactions', () => {
  it('TP-8: the node does not start', async () => {
    await using server = await postgresServer({ settings: { max_prepared_transactions: '0' } })
    await expectRefused(server, server.url, 'max_prepared_transactions = 0')
  })
})
