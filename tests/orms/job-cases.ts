/**
 * What must hold for `beginIn` and `flow.transaction` with every client and ORM, on every database.
 */
import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { ormDatabase } from '../../src/api/transactions.ts'
import { holdfast, refuse } from '../../src/index.ts'
import { installOrms } from './install.mjs'
import { itemsTable, orms, requireIn } from './orms.mjs'

const failure = new Error('the request failed')
const failing = (work) => (tx) => work(tx).then(() => Promise.reject(failure))

async function inputsOf(jobs): Promise<unknown[]> {
  const inputs = []
  for await (const { input } of jobs.list()) inputs.push(input)
  return inputs.sort()
}

/** @param start as for `ormCases`. The role may run DDL, so that `flow.transaction` creates its table through the ORM. */
export function jobCases(dialect, start, clients): void {
  const place = { dialect }
  async function asOwner(text: string): Promise<void> {
    const knex = orms.Knex(place, 1)
    await knex.root.raw(text).finally(knex.end)
  }
  beforeAll(async () => {
    const [started] = await Promise.all([start(), installOrms(dialect)])
    Object.assign(place, started)
    await asOwner(itemsTable)
  }, 900_000)
  afterAll(() => place.stop?.())

  describe.each(Object.entries(clients))('%s', (name, open) => {
    const given = { dialect, name, asOwner }
    beforeAll(async () => {
      await asOwner('DELETE FROM items')
      given.orm = await open(place, 4)
      const namespace = randomUUID()
      given.newNode = () => {
        const otherwise = place.driver()
        const database = dialect === 'sqlite' ? ormDatabase(given.orm.root) : otherwise
        const node = holdfast({ namespace, database, otherwise, observe: [] })
        onTestFinished(() => node.stop())
        return node
      }
    })
    afterAll(() => given.orm?.end())
    beginInCases(given)
    if (!/^(pg|postgres\.js|mysql2)|QueryRunner|startTransaction/.test(name)) stepCases(given)
  })
}

function beginInCases(given): void {
  async function started(name: string) {
    const node = given.newNode()
    const jobs = job(node, name)
    await node.start()
    /** The outbox relays the oldest first, so nothing is on its way once a later job has arrived. */
    async function stored(): Promise<unknown[]> {
      const { id } = await given.orm.transact((tx) => jobs.beginIn(tx, 'last'))
      await expect.poll(() => jobs.find(id)).toBeDefined()
      return (await inputsOf(jobs)).filter((input) => input !== 'last')
    }
    return { jobs, stored }
  }

  test('beginIn stores what commits, and nothing that a transaction or savepoint rolls back', async () => {
    const { orm } = given
    const { jobs, stored } = await started('commits')
    const begin = (input) => async (tx) => jobs.beginIn(tx, input)
    const awkward = "a'b\\ ? $1 $$ :c \u{1F600}"
    await expect(orm.transact(failing(begin('rolled back')))).rejects.toBe(failure)
    await orm.transact(async (tx) => {
      await jobs.beginIn(tx, awkward, { id: awkward, group: awkward })
      await expect(orm.nested(tx, failing(begin('savepoint')))).rejects.toBe(failure)
      await orm.nested(tx, begin('released'))
    })
    expect(await stored()).toEqual([awkward, 'released'])
    expect(await jobs.find(awkward)).toMatchObject({ group: awkward })
  })

  test('beginIn with debounce gives ids that lead to one job with the last input', async () => {
    const { jobs, stored } = await started('debounced')
    const debounce = { key: 'soap', delayMs: 3_600_000 }
    const ids = []
    for (const input of ['first', 'second'])
      ids.push((await given.orm.transact((tx) => jobs.beginIn(tx, input, { debounce }))).id)
    await expect.poll(() => jobs.find(ids[1])).toMatchObject({ id: ids[0], input: 'second' })
    expect(await stored()).toEqual(['second'])
  })

  test('beginIn refuses a transaction that has ended, and the savepoints of one', async () => {
    const { orm } = given
    const { jobs, stored } = await started('ended')
    const ended = []
    const keep = (tx) => orm.nested(tx, async (inner) => void ended.push(tx, inner))
    await orm.transact(keep)
    await expect(orm.transact(failing(keep))).rejects.toBe(failure)
    for (const tx of ended) {
      const late = (async () => jobs.beginIn(tx, 'late'))()
      await expect(late).rejects.toMatchObject({ code: 'invalid-argument', outcome: 'invalid' })
    }
    expect(await stored()).toEqual([])
  })

  // Elsewhere a statement cannot check for itself that it is in a transaction.
  test.runIf(given.dialect === 'postgres')(
    'a beginIn that races with the rollback stores nothing',
    async () => {
      const { jobs, stored } = await started('raced')
      for (const turns of [0, 1, 2, 4, 8, 16]) {
        let racing: Promise<unknown> | undefined
        const race = async (tx) => {
          for (let turn = 0; turn < turns; turn += 1) await nextTurn()
          return jobs.beginIn(tx, turns)
        }
        const work = async (tx) => {
          racing = race(tx).catch(() => {})
          throw failure
        }
        await expect(given.orm.transact(work)).rejects.toBe(failure)
        await racing
      }
      expect(await stored()).toEqual([])
    },
  )
}

function stepCases(given): void {
  const unitsOf = async (id) => (await given.orm.items()).find((item) => item.id === id)?.units

  test('flow.transaction creates its table, and commits once although the process stops before the journal', async () => {
    const { orm } = given
    await given.asOwner('DROP TABLE IF EXISTS holdfast_workflow_step')
    await orm.transact((tx) => orm.insert(tx, 'credited'))
    let calls = 0
    const crediting = (node, database) =>
      workflow(node, 'credit', { ttlMs: 1_000 }, (_, flow) =>
        flow.transaction('credit', database, async (tx) => {
          await orm.add(tx, 'credited')
          return { call: ++calls, at: new Date(7) }
        }),
      )
    const database = ormDatabase(orm.root)
    let isCommitted = false
    const stalling = {
      ...database,
      async transaction(work, options) {
        await database.transaction(work, options)
        isCommitted = true
        return new Promise(() => {})
      },
    }
    const first = given.newNode()
    const { id } = await crediting(first, stalling).begin(null)
    await first.start()
    await expect.poll(() => isCommitted).toBe(true)
    await first.stop({ drainMs: 0 })

    const second = given.newNode()
    const resumed = crediting(second, database)
    await second.start()
    const result = { call: 1, at: new Date(7) }
    expect(await resumed.wait(id)).toEqual({ status: 'completed', result })
    expect(await unitsOf('credited')).toBe(1)
  })

  test('flow.transaction rolls back an attempt that throws or refuses, with the jobs that it began', async () => {
    const { orm } = given
    const node = given.newNode()
    const database = ormDatabase(orm.root)
    const mail = job(node, 'mail')
    const ordering = workflow(node, 'order', {}, async (_, flow) => {
      const retried = async (tx, { attempt }) => {
        await orm.insert(tx, 'retried')
        await mail.beginIn(tx, attempt, { id: `attempt ${attempt}` })
        if (attempt === 1) throw failure
      }
      await flow.transaction('retried', database, retried, { isolation: 'serializable' })
      await flow.transaction('refused', database, async (tx) => {
        await orm.insert(tx, 'refused')
        return refuse('sold out')
      })
    })
    await node.start()
    expect(await ordering.run(null)).toMatchObject({ status: 'failed', error: { code: 'refused' } })
    expect([await unitsOf('retried'), await unitsOf('refused')]).toEqual([0, undefined])
    await expect.poll(() => inputsOf(mail)).toEqual([2])
  })
}

/** better-sqlite3, by itself and under Drizzle. The calls are synchronous. */
export function synchronousCases(start, set?: string): void {
  test.each(['better-sqlite3', 'drizzle-orm', 'drizzle-orm-1'])(
    '%s: beginIn stores only what commits',
    async (name) => {
      const [place] = await Promise.all([start(), installOrms('sqlite')])
      const require = requireIn(set)
      const connection = new (require('better-sqlite3'))(place.url)
      const db =
        name.startsWith('drizzle') &&
        require(`${name}/better-sqlite3`).drizzle({ client: connection })
      const transact = (work, outer = db) =>
        db ? outer.transaction(work) : connection.transaction(work)(connection)
      const ports = { database: sqlite(connection), otherwise: place.driver() }
      const node = holdfast({ namespace: 'shop', ...ports, observe: [] })
      onTestFinished(() => node.stop().then(place.stop))
      const jobs = job(node, 'mail')
      await node.start()
      const ended = []
      const rolledBack = (tx) => {
        ended.push(tx)
        jobs.beginIn(tx, 'rolled back')
        throw failure
      }
      expect(() => transact(rolledBack)).toThrow(failure)
      transact((tx) => {
        ended.push(tx)
        expect(() => transact(rolledBack, tx)).toThrow(failure)
      })
      for (const tx of ended)
        expect(() => jobs.beginIn(tx, 'late')).toThrow('expected an open transaction')
      transact((tx) => jobs.beginIn(tx, 'kept'))
      await expect.poll(() => inputsOf(jobs)).toEqual(['kept'])
    },
  )
}
