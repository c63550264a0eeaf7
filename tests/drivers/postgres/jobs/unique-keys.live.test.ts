/** Unique keys of jobs in Postgres: races between connections, and users' transactions. */
import { Pool } from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { join } from '../../../../src/core/sql/join/join.ts'
import { holdfast } from '../../../../src/index.ts'

const made = (id, until = 'ended', key = 'k') => ({
  id,
  input: '1',
  meta: '{}',
  group: '',
  priority: 0,
  delayMs: 0,
  hasParent: false,
  unique: { key, until },
})
const take = { lease: 'l', ttlMs: 3_600_000, pins: false, limit: 10, after: '' }
const end = (id, inMs = 60_000) => ({
  id,
  move: { to: 'end', inMs, status: 'completed', result: '1' },
})

engineSuiteWith(describe, { controlled: true })('postgres', 'unique keys in Postgres', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let pool: Pool
  let count = 0
  beforeAll(async () => {
    server = await postgresServer()
    pool = new Pool({ connectionString: server.url, max: 20 })
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })

  async function open() {
    const node = holdfast({ namespace: `n${++count}`, otherwise: postgres(pool), observe: [] })
    onTestFinished(() => node.stop())
    const store = await node.port('jobs')
    await store.declare('scan', 'job')
    async function begin(isolation = 'read committed') {
      const tx = await pool.connect()
      onTestFinished(() => tx.query('rollback').then(() => tx.release()))
      await tx.query(`begin isolation level ${isolation}; select 1`)
      return { tx, add: (job) => join(tx, () => store.addIn('scan', job)) }
    }
    return {
      store,
      begin,
      add: async (job) => (await store.add('scan', [job]))[0],
      write: async (write) => (await store.exchange('scan', { writes: [write] })).written[0],
      taken: async () =>
        (await store.exchange('scan', { writes: [], take })).taken.map(({ id }) => id),
    }
  }

  it('adds one job when twelve connections add a key at once, also after each end', async () => {
    const { add, write } = await open()
    for (let round = 0; round < 15; round++) {
      const ids = Array.from({ length: 12 }, (_, n) => `${round}-${n}`)
      const results = await Promise.all(ids.map((id) => add(made(id))))
      const added = ids.filter((_, n) => results[n].outcome === 'added')
      expect(added).toHaveLength(1)
      expect(results.filter(({ id }) => id === added[0])).toHaveLength(11)
      await write(end(added[0], round % 2 === 0 ? 0 : 60_000))
    }
  })

  it('lets a repeat wait for the transaction that has the key, and no other job', async () => {
    const { store, begin, add } = await open()
    for (const [last, expected] of [
      ['rollback', { outcome: 'added' }],
      ['commit', { outcome: 'joined', id: 'commit' }],
    ]) {
      const first = await begin()
      await first.add(made(last, 'ended', last))
      const batch = [made('x', 'ended', last), made(`other-${last}`, 'ended', `other-${last}`)]
      expect(await store.batch.add(batch.map((job) => ({ name: 'scan', job })))).toEqual([
        { outcome: 'locked' },
        { outcome: 'added' },
      ])
      const repeat = add(made(`after-${last}`, 'ended', last))
      await first.tx.query(last)
      expect(await repeat).toEqual(expected)
    }
  })

  it.each(['read committed', 'repeatable read', 'serializable'])(
    'at %s, holds back a job that is joined until it starts, and never locks a running one',
    async (isolation) => {
      const { begin, add, write, taken } = await open()
      await add(made('a'))
      const joining = await begin(isolation)
      expect(await joining.add(made('b', 'started'))).toEqual({ outcome: 'joined', id: 'a' })
      expect(await taken()).toEqual([])
      await joining.tx.query('commit')
      expect(await taken()).toEqual(['a'])

      const later = await begin(isolation)
      expect(await later.add(made('c'))).toEqual({ outcome: 'joined', id: 'a' })
      expect(await later.add(made('d', 'started'))).toEqual({ outcome: 'added' })
      expect(await write(end('a'))).toMatchObject({ outcome: 'applied' })
    },
  )

  it.each(['repeatable read', 'serializable'])(
    'at %s, does not decide from a snapshot that is out of date',
    async (isolation) => {
      const { begin, add, write } = await open()
      const [beforeAdd] = [await begin(isolation), await add(made('a'))]
      await expect(beforeAdd.add(made('b'))).rejects.toMatchObject({ code: '40001' })
      const [beforeEnd] = [await begin(isolation), await write(end('a'))]
      await expect(beforeEnd.add(made('c'))).rejects.toMatchObject({ code: '40001' })
    },
  )

  it('forgets a key when its job is deleted, and leaves none for an id that exists', async () => {
    const { add, write } = await open()
    await add(made('gone', 'ended', 'old'))
    expect(await add(made('gone', 'ended', 'unused'))).toMatchObject({ outcome: 'exists' })
    await write(end('gone', 0))
    await pool.query("delete from holdfast_job where id = 'gone'")
    const left = "select from holdfast_job_unique where id = 'gone'"
    expect((await pool.query(left)).rowCount).toBe(0)
  })
})
