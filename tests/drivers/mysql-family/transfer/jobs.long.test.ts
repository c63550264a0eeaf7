/** What moving jobs depends on in these servers: the rows of release 0.3, the size of a packet, and query plans. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { engineCases } from '../../../tools/move/jobs/cases.ts'
import { contentsOf, copy, newContext, sideOf } from '../../../tools/move/jobs/sides.ts'
import { driverOn } from '../conformance.ts'
import {
  debounced,
  emit,
  type JobsOnServer,
  newJob,
  onBothServers,
  readsOf,
  takeOf,
  texts,
} from '../jobs.ts'

onBothServers('moving jobs', cases)

function cases({ engine, open, connect }: JobsOnServer): void {
  async function side(options = {}) {
    const jobs = await open(options)
    const context = { ...newContext(), namespace: jobs.scope.split(':')[1] }
    return { ...jobs, jobs: (await sideOf(driverOn(engine)(jobs.pool), context)).jobs }
  }

  engineCases(async () => sideOf(driverOn(engine)((await open()).pool)))

  test('gives each debounce key to one job, whichever release added it', async () => {
    const [source, target] = [await side(), await side()]
    /** Release 0.3 stored the key only in the job's row. */
    async function addAs03(id: string, debounce: string): Promise<void> {
      await source.add([newJob(id, { delayMs: 60_000 })])
      await source.pool.query(
        'update holdfast_job set debounce = ?, latest = due + 30000 where scope = ? and id = ?',
        [debounce, source.scope, id],
      )
    }
    const promote = (id: string) => ({ id, from: ['delayed'], move: { to: 'promote' } })
    await addAs03('old', 'k1')
    await source.add([{ ...debounced('overdue', 'k2'), delayMs: 1 }])
    await source.add([debounced('first3', 'k3'), debounced('first4', 'k4')])
    await source.exchange({ writes: [promote('first3'), promote('first4')] })
    await sleep(5)
    await source.add(['k2', 'k3', 'k4'].map((key) => debounced(`second ${key}`, key)))
    await addAs03('old k4', 'k4')
    const move = { to: 'reschedule', inMs: 120_000 }
    const from = ['delayed', 'waiting']
    await source.exchange({ writes: ['second k3', 'first3'].map((id) => ({ id, from, move })) })

    await copy(source, target)
    expect(await contentsOf(target)).toEqual(await contentsOf(source))
    for (const { add } of [source, target]) {
      const results = await add(['k1', 'k2', 'k3', 'k4'].map((key) => debounced(key, key)))
      expect(results.map(({ id }) => id)).toEqual(['old', 'second k2', 'second k3', 'old k4'])
    }
  })

  test('splits a page that is larger than a packet, and keeps the exact expiry of a large job', async () => {
    const [source, root] = [await side(), await connect()]
    for (const id of texts(8)) await source.add([newJob(id, { input: '"€'.repeat(200_000) })])
    const [{ dueAtMs }] = (await source.exchange({ take: takeOf(1) })).taken
    await root.query('set global max_allowed_packet = 1048576')
    onTestFinished(async () => void (await root.query('set global max_allowed_packet = default')))
    const target = await side()
    await copy(source, target)
    expect(await contentsOf(target)).toEqual(await contentsOf(source))
    expect((await target.get('0')).dueAtMs).toBe(dueAtMs)
  })

  test('reads as many rows for a late page as for an early one', async () => {
    const { add, exchange, jobs, pool } = await side({ connectionLimit: 1 })
    await add([newJob('long')])
    await exchange({ take: takeOf(1) })
    await exchange({ writes: [emit('long', 20_000)] })
    for (const batch of texts(20)) await add(texts(1_000).map((id) => newJob(`${batch}.${id}`)))
    let { next } = await jobs.read('a', (await jobs.read('a', undefined)).next)
    let items = 0
    while (next !== undefined) {
      const reads = await readsOf(pool, async () => {
        const page = await jobs.read('a', next)
        next = page.next
        items += page.items.length
      })
      expect(reads).toBeLessThan(5_000)
    }
    expect(items).toBe(40_000)
  })
}
