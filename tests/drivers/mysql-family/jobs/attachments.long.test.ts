/** How many rows the server reads for output, a page by tags, unique keys and retention. */

import { expect, test } from 'vitest'
import { procedureName } from '../../../../src/drivers/mysql-family/schema.ts'
import {
  emit,
  end,
  ids,
  type JobsOnServer,
  listed,
  newJob,
  onBothServers,
  readsOf,
  takeOf,
  texts,
} from '../jobs.ts'

const red = { colour: 'red' }

onBothServers('the cost of tags and output', costCases)

function costCases({ open }: JobsOnServer): void {
  test('output is appended, read and requeued without reading its earlier values', async () => {
    const { store, add, exchange, pool } = await open({ connectionLimit: 1 })
    await add([newJob('x')])
    await exchange({ take: takeOf(1) })
    await exchange({ writes: [emit('x', 5_000)] })
    const move = { to: 'release', inMs: 0, requeue: true }
    const reads = await readsOf(pool, async () => {
      await exchange({ writes: [{ ...emit('x', 1), move }] })
      expect(await store.output('a', 'x', 4_999, 9)).toEqual(['4999', '0'])
    })
    expect(reads).toBeLessThan(500)
  })

  test('a page reads the jobs of a rare tag, or the first jobs if the tag is common', async () => {
    const { store, add, pool } = await open({ connectionLimit: 1 })
    const all = texts(20_000).map((at) => at.padStart(5, '0'))
    const tagsOf = (id: string) => ({
      ...red,
      ...(id.endsWith('000') && { customer: 'c7' }),
      ...(id >= '18500' && { age: 'new' }),
      ...(id >= '03000' && id < '19999' && { range: 'inner' }),
      ...((id < '03000' || id >= '06999') && { ends: 'outer' }),
    })
    for (let from = 0; from < all.length; from += 1_000)
      await add(all.slice(from, from + 1_000).map((id) => newJob(id, { tags: tagsOf(id) })))
    const page = { status: 'waiting', fromMs: 0, toMs: 9e15, isNewestFirst: false, limit: 30 }
    for (const [tags, expected, readsMax] of [
      [{ customer: 'c7' }, all.filter((id) => id.endsWith('000')), 500],
      [{ ...red, customer: 'c7' }, all.filter((id) => id.endsWith('000')), 3_000],
      [red, all.slice(0, 30), 4_000],
      [{ age: 'new' }, all.slice(18_500, 18_530), 19_000],
    ] as const) {
      const reads = await readsOf(pool, async () => {
        expect(ids((await store.list('a', { ...page, tags })).jobs)).toEqual(expected)
      })
      expect(reads, JSON.stringify(tags)).toBeLessThan(readsMax)
    }
    // Both tags are common, so pages end at the limit on rows, and some are empty.
    const tags = { range: 'inner', ends: 'outer' }
    for (const isNewestFirst of [false, true])
      expect(await listed(store, { tags, group: 'none', isNewestFirst })).toEqual([])
    expect(await listed(store, { tags, limit: 1_000 })).toEqual(all.slice(6_999, 19_999))
  })

  test('unique keys, leases and retention read no rows of unrelated jobs', async () => {
    const { store, add, exchange, pool, scope } = await open({ connectionLimit: 1 })
    const keyed = (id: string, key = id) => newJob(id, { unique: { key, until: 'ended' } })
    for (const batch of texts(10)) await add(texts(1_000).map((id) => keyed(`${batch}.${id}`)))
    const { taken } = await exchange({ take: takeOf(30) })
    await exchange({ writes: taken.slice(5).map(({ id }) => end(id)) })
    const reads = await readsOf(pool, async () => {
      expect(await add([keyed('x', '9.9')])).toEqual([{ outcome: 'joined', id: '9.9' }])
      expect(await store.admin.leases('a', true)).toHaveLength(5)
      expect(await store.admin.trim('a', 'completed', 20)).toBe(false)
    })
    expect([reads < 500, (await store.counts('a')).statuses.completed]).toEqual([true, 20])
    await pool.query("set @scope = ?, @name = '8.0', @more = false", [scope])
    const sweep = () =>
      pool.query(`call ${procedureName('holdfast_job_sweep_unique')}(@scope, @name, @more)`)
    expect(await readsOf(pool, sweep)).toBeLessThan(6_000)
  })
}
