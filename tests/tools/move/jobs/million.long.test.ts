/** A million jobs from SQLite to Postgres and back. `HOLDFAST_MOVED_JOBS` sets another number. */
import { randomUUID } from 'node:crypto'
import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe, expect, test } from 'vitest'
import { callsOn, texts } from './sample.ts'
import { pagesOf, type Side, serverOf } from './sides.ts'

const count = Number(process.env.HOLDFAST_MOVED_JOBS ?? 1_000_000)
const itemCount = 1 + count + count / 10
const median = (values: number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1]

/** Copies a page for each step, and yields its size and times. */
async function* copyPages(source: Side, target: Side) {
  let [state, sinceMs] = [undefined, performance.now()]
  for await (const page of pagesOf(source, 'mail')) {
    const readAtMs = performance.now()
    state = await target.jobs.write('mail', page, state)
    yield { items: page.length, read: readAtMs - sinceMs, write: performance.now() - readAtMs }
    sinceMs = performance.now()
  }
}

/**
 * The last pages alternate with the first pages of a second copy, so that both meet the same load on the machine.
 * @returns the number of items.
 */
async function timedCopy(title: string, source: Side, target: Side, spare: Side): Promise<number> {
  const secondCopy = copyPages(source, spare)
  const [firstPages, lastPages] = [[], []]
  let [items, heapBytesMax] = [0, 0]
  for await (const page of copyPages(source, target)) {
    items += page.items
    heapBytesMax = Math.max(heapBytesMax, process.memoryUsage().heapUsed)
    if (items < 0.95 * itemCount) continue
    lastPages.push(page)
    firstPages.push((await secondCopy.next()).value)
  }
  await secondCopy.return()
  for (const verb of ['read', 'write']) {
    const [first, last] = [firstPages, lastPages].map((pages) =>
      median(pages.map((page) => page[verb])),
    )
    process.stdout.write(
      `${title}: ${verb} a page ${first.toFixed(0)} ms at first, ${last.toFixed(0)} ms at last; heap ${heapBytesMax >> 20} MB\n`,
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
    const [first, second, spare] = [serverOf(from), serverOf(to), serverOf(to)]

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
      expect(await timedCopy(`${from} to ${to}`, source, target, await spare.side())).toBe(
        itemCount,
      )
      expect((await target.store.counts('mail')).statuses).toEqual({ waiting: count })
      expect(await callsOn(target.store, 'mail').take(1_000)).toEqual(oldest)
    }, 1_800_000)
  })
}
