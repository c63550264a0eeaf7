/** A million jobs from SQLite to Postgres and back. `HOLDFAST_MOVED_JOBS` sets another number. */
import { randomUUID } from 'node:crypto'
import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe, expect, test } from 'vitest'
import { callsOn, texts } from './sample.ts'
import { pagesOf, type Side, serverOf } from './sides.ts'

const count = Number(process.env.HOLDFAST_MOVED_JOBS ?? 1_000_000)
const median = (values: number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1]

/** @returns the number of items. */
async function timedCopy(title: string, source: Side, target: Side): Promise<number> {
  const [readMs, writeMs] = [[], []] as number[][]
  let [state, items, heapBytesMax, sinceMs] = [undefined, 0, 0, performance.now()]
  for await (const page of pagesOf(source, 'mail')) {
    const readAtMs = performance.now()
    state = await target.jobs.write('mail', page, state)
    readMs.push(readAtMs - sinceMs)
    sinceMs = performance.now()
    writeMs.push(sinceMs - readAtMs)
    items += page.length
    heapBytesMax = Math.max(heapBytesMax, process.memoryUsage().heapUsed)
  }
  for (const [verb, times] of Object.entries({ read: readMs, write: writeMs })) {
    const [first, last] = [median(times.slice(0, 50)), median(times.slice(-50))]
    const seconds = times.reduce((sum, ms) => sum + ms) / 1_000
    process.stdout.write(
      `${title}: ${verb} ${seconds.toFixed(1)} s; a page ${first.toFixed(0)} ms at first, ${last.toFixed(0)} ms at last; heap ${heapBytesMax >> 20} MB\n`,
    )
    expect.soft(Math.max(first, last) / Math.min(first, last)).toBeLessThan(5)
  }
  expect(heapBytesMax).toBeLessThan(400_000_000)
  return items
}

for (const [from, to] of [
  ['sqlite', 'postgres'],
  ['postgres', 'sqlite'],
]) {
  engineSuiteWith(describe)('postgres', `a million jobs from ${from} to ${to}`, () => {
    const [first, second] = [serverOf(from), serverOf(to)]

    test('move in flat memory, and the last page costs about what the first does', async () => {
      const [source, target] = [await first.side(), await second.side()]
      await source.store.declare('mail', 'job')
      let oldest: string[] | undefined
      for (let added = 0; added < count; added += 1_000) {
        const ids = texts(1_000).map(() => randomUUID())
        oldest ??= ids
        await callsOn(source.store, 'mail').add(
          ...ids.map((id, at) => ({
            id,
            input: id.repeat(3),
            entry: at % 10 === 0 ? { value: id } : undefined,
          })),
        )
      }
      expect(await timedCopy(`${from} to ${to}`, source, target)).toBe(1 + count + count / 10)
      expect((await target.store.counts('mail')).statuses).toEqual({ waiting: count })
      expect(await callsOn(target.store, 'mail').take(1_000)).toEqual(oldest)
    }, 1_800_000)
  })
}
