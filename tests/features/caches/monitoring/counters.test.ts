import { expect, it } from 'vitest'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { cache } from '../../../../src/features/caches/cache.ts'
import { createCounters } from '../../../../src/features/caches/monitoring/counters.ts'
import { addSample } from '../../../../src/features/caches/monitoring/hot-keys.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const test = (name, body) => it(name, withNode(body, { observe: [] }))

test('finds periodic hot keys among unique ones, and forgets them after a minute', async ({
  node,
}) => {
  const { forRead, recent, counts } = createCounters(node, 'rows', node.signal)
  for (let read = 1; read <= 400_000; read += 1) {
    forRead(read % 4 === 0 ? 'hot' : read % 16 === 1 ? 'warm' : `cold ${read}`).nearHits += 1
    if (read % 10_000 === 0) await sleep(node.runtime.timers, 1_001)
  }
  const hotKeys = recent.hotKeys()
  expect(hotKeys.map(({ key }) => key)).toEqual(['hot', 'warm'])
  expect(Math.abs(hotKeys[0].reads - 100_000)).toBeLessThan(20_000)
  expect(recent.figures().counts.nearHits).toBe(400_000)
  await sleep(node.runtime.timers, 60_000)
  forRead('late').nearHits += 1
  expect([recent.hotKeys(), recent.figures().counts.nearHits, counts.nearHits]).toEqual([
    [],
    1,
    400_001,
  ])
})

it('keeps a bounded number of keys', () => {
  const table = new Map()
  for (let key = 1; key <= 10_000; key += 1) addSample(table, String(key), key)
  expect(table.size).toBeLessThanOrEqual(256)
})

test('counts errors and timeouts as failed loads, but not refusals or abandoned loads', async ({
  node,
}) => {
  const { timers } = node.runtime
  const rows = cache(node, 'rows', {
    freshMs: 60_000,
    timeoutMs: 5_000,
    async load(key, { signal }) {
      if (key === 'error') throw new Error('down')
      if (key === 'refusal') throw refuse('no such row')
      await sleep(timers, 60_000, { signal })
    },
  })
  for (const key of ['error', 'refusal', 'timeout']) await expect(rows.get(key)).rejects.toThrow()
  const caller = new AbortController()
  timers.schedule(1_000, () => caller.abort())
  await expect(rows.get('abandoned', { signal: caller.signal })).rejects.toThrow()
  await sleep(timers, 10_000)
  expect(rows.stats()).toMatchObject({ loads: 4, loadFailures: 2 })
})
