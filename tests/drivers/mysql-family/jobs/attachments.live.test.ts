/** Tags and output: their rows, and open transactions. */
import { expect, test } from 'vitest'
import {
  begin,
  debounced,
  emit,
  end,
  type JobsOnServer,
  listed,
  newJob,
  onBothServers,
  outcomes,
  statusOf,
  takeOf,
  texts,
} from '../jobs.ts'

const [red, blue] = [{ colour: 'red' }, { colour: 'blue' }]
const discard = (id: string) => ({ id, move: { to: 'delete' } })

async function rowCounts(pool): Promise<number[]> {
  const counts = ['tag', 'output', 'output_value'].map(
    (table) => `(select count(*) from holdfast_job_${table}) as ${table}s`,
  )
  return Object.values((await pool.query(`select ${counts}`))[0][0])
}

onBothServers('tags and output of jobs', (server) => {
  deletionCases(server)
  transactionCases(server)
})

function deletionCases({ open, connect }: JobsOnServer): void {
  async function openEmpty(database: string) {
    await (await connect()).query(`create database ${database}`)
    return open({ database })
  }

  test('are deleted with their job, a long output in steps', async () => {
    const { add, exchange, pool } = await openEmpty('deleted')
    await exchange({ tends: true }) // so that no sweep is due
    await add(['discarded', 'expired', 'long'].map((id) => newJob(id, { tags: red })))
    await exchange({ take: takeOf(3) })
    const requeue = { id: 'expired', lease: 'L', move: { to: 'release', inMs: 0, requeue: true } }
    await exchange({ writes: [emit('expired', 2), requeue], take: takeOf(1) })
    await exchange({ writes: [emit('discarded', 2), emit('long', 25_000)] })
    expect(await rowCounts(pool)).toEqual([3, 3, 25_004])
    await exchange({
      writes: [end('discarded'), discard('discarded'), end('expired', 0)],
      tends: true,
    })
    expect(await rowCounts(pool)).toEqual([1, 1, 25_000])
    const { nextInMs } = await exchange({ writes: [end('long', 0)], tends: true })
    expect([nextInMs, await rowCounts(pool)]).toEqual([0, [1, 1, 15_000]])
    for (const _ of [1, 2]) await exchange({ tends: true })
    expect(await rowCounts(pool)).toEqual([0, 0, 0])
  })

  test('are swept if they have outlived their job', async () => {
    const { store, add, exchange, get, pool, scope } = await openEmpty('swept')
    const many = texts(1_500)
    for (const some of [['kept', 'discarded'], many.slice(0, 750), many.slice(750)])
      await add(some.map((id) => newJob(id, { tags: red })))
    await exchange({ take: takeOf(2) })
    await exchange({ writes: [emit('kept', 2), emit('discarded', 12_000)] })
    await exchange({ writes: [end('kept')] })
    await pool.query("delete from holdfast_job where scope = ? and id <> 'kept'", [scope])
    await add([newJob('discarded')])
    expect([(await get('discarded')).tags, await store.output('a', 'discarded', 0, 9)]).toEqual([
      undefined,
      [],
    ])
    expect([await listed(store, { tags: red }), await rowCounts(pool)]).toEqual([
      [],
      [1_502, 2, 12_002],
    ])

    for (const _ of [1, 2]) await exchange({ tends: true })
    expect(await rowCounts(pool)).toEqual([1, 1, 2])
    expect([
      await listed(store, { status: 'completed', tags: red }),
      await store.output('a', 'kept', 0, 9),
    ]).toEqual([['kept'], texts(2)])
  })
}

function transactionCases({ open, connect }: JobsOnServer): void {
  test('their migration waits for an open transaction, and keeps the jobs', async () => {
    await (await connect()).query('create database migrated')
    const [tx, before] = [
      await connect({ database: 'migrated' }),
      await open({ database: 'migrated' }),
    ]
    await before.add([newJob('old')])
    await tx.query('alter table holdfast_job drop tags, drop output_id, drop unique_key')
    await tx.query("delete from holdfast_migration where schema_name = 'jobs'")
    await begin(tx)
    await tx.query('select 1 from holdfast_job')
    const opening = open({ database: 'migrated' })
    const waiting =
      "select id from information_schema.processlist where state like '%metadata lock'"
    const isWaiting = async () => (await before.pool.query(waiting))[0].length > 0
    for (const expected of [true, false])
      await expect.poll(isWaiting, { interval: 5, timeout: 30_000 }).toBe(expected)
    await tx.query('commit')
    await opening
    expect(await before.get('old')).toMatchObject({ input: 'of old', tags: undefined })
  })

  for (const level of ['repeatable read', 'read committed', 'serializable']) {
    test(`a transaction at ${level} that stores tags blocks no other job`, async () => {
      const database = `tags_${level.replace(' ', '_')}`
      await (await connect()).query(`create database ${database}`)
      const [{ store, add, addIn, exchange }, tx] = [
        await open({ database }),
        await connect({ database }),
      ]
      const both = { ...red, size: 'L' }
      await add([newJob('before', { tags: red }), newJob('expired', { tags: red })])
      await add([{ ...debounced('delayed', 'k'), tags: both }, newJob('after', { tags: red })])
      await exchange({ take: takeOf(3) })
      await exchange({ writes: [emit('expired', 2), end('expired', 0)] })
      await tx.query(`set session transaction isolation level ${level}`)
      await begin(tx, level)
      const results = []
      for (const job of [
        newJob('new', { tags: red }),
        newJob('expired', { tags: blue }),
        { ...debounced('repeat', 'k'), tags: { ...blue, size: 'L' } },
      ])
        results.push(await addIn(tx, job))
      expect(outcomes(results)).toEqual(['added', 'added', 'debounced'])
      const waits = () => statusOf(tx, 'global', 'Innodb_row_lock_waits')
      const before = await waits()

      const others = [red, blue, both].map((tags, id) => newJob(`other ${id}`, { tags }))
      expect(outcomes(await add(others))).toEqual(['added', 'added', 'added'])
      const many = Object.fromEntries(texts(8).map((name) => [name, 'v']))
      const writes = ['before', 'after'].map((id) => ({ ...emit(id, 2), tags: many }))
      const requeue = { id: 'after', lease: 'L', move: { to: 'release', inMs: 0, requeue: true } }
      const { written } = await exchange({
        writes: [...writes, requeue, end('before', 0)],
        tends: true,
      })
      expect([new Set(outcomes(written)), await waits()]).toEqual([new Set(['applied']), before])
      await tx.query('commit')
      const found = async (tags, status = 'waiting') =>
        (await listed(store, { tags, status })).sort()
      expect([
        await found(red),
        await found(blue),
        await found(red, 'delayed'),
        await found(blue, 'delayed'),
      ]).toEqual([['new', 'other 0', 'other 2'], ['expired', 'other 1'], [], ['delayed']])
    })
  }
}
