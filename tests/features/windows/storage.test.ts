import { expect, it } from 'vitest'
import { sessionWindow, sliding, sum, type Window } from '../../../src/api/compute.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { checkpoints } from '../../../src/core/primitives/checkpoint/checkpoint.ts'
import { claimState, snapshotSpace } from '../../../src/features/windows/storage/segments.ts'
import { getAccumulator } from '../../../src/features/windows/summaries/summary.ts'
import { createDraws } from '../../../src/testing/simulator/seeded-random.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { batchResult } from '../../scenarios/windows/batch-result.sim.ts'

const accumulator = getAccumulator('', sum())
const slides = sliding({ sizeMs: 20, everyMs: 10 })
const claim = (records: RecordStore, window: Window = slides) =>
  claimState(records, 'x', 'owner', { window, accumulator, windowsMax: 10_000 })
const close = ({ state }: Awaited<ReturnType<typeof claim>>, watermarkMs: number): string[] =>
  state.windows
    .close(watermarkMs, Infinity)
    .map(([key, start, end, total]) => `${key} ${start} ${end} ${accumulator.result(total)}`)
const stored = (records: RecordStore, space = 'aggregation-state/x') =>
  records.list(space, { limit: 1_000 })
const checkpointsOf = (records: RecordStore) =>
  checkpoints(records, { space: 'aggregation-checkpoint' })

it.each([sliding({ sizeMs: 300, everyMs: 70 }), sessionWindow({ gapMs: 90 })])(
  'SW-4: many commits of $window restore to the batch answer, from few records',
  (window) =>
    withNode(async ({ node }) => {
      const records = await node.port('records')
      const draws = createDraws(1)
      const sales = Array.from({ length: 400 }, (_, index) => ({
        id: '',
        key: `k${draws.below(1 + draws.below(60))}`,
        at: 2 * index - draws.below(100),
        cents: 1 + draws.below(1e6),
      }))
      let store = await claim(records, window)
      const results: string[] = []
      for (const [index, { key, at, cents }] of sales.entries()) {
        store.state.windows.add(key, at, cents)
        results.push(...close(store, 2 * index - 100))
        if (index % 4 === 0) await store.commit()
        if (index % 52 !== 0) continue
        expect((await stored(records)).length).toBeLessThan(20)
        store = await claim(records, window)
      }
      expect([...results, ...close(store, 1e6)].sort()).toEqual(batchResult(window, sales))
      await store.commit()
      expect(await stored(records)).toHaveLength(1)
    })(),
)

it(
  'SW-4, SW-5: a commit spans records, a replaced writer commits none, and its remains are removed',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const old = await claim(records)
    const outputs = [['log', { id: 'a\nb', body: '🌊'.repeat(130_000) }] as const]
    old.state.outputs = outputs
    await old.commit()
    await claim(records)
    old.state.outputs = []
    await expect(old.commit()).rejects.toMatchObject({ code: 'lease-lost' })
    const next = await claim(records)
    expect(next.state.outputs.splice(0)).toEqual(outputs)
    await next.commit()
    expect(await stored(records)).toHaveLength(1)
  }),
)

it(
  'SW-4: the next commit repairs one that a failover has lost',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const store = await claim(records)
    store.state.windows.add('a', 5, 1)
    await store.commit()
    for (const { key, version } of await stored(records))
      await records.put({ space: 'aggregation-state/x', key, expected: version, expiresInMs: 0 })
    await store.commit()
    expect(close(await claim(records), 99)).toEqual(['a -10 10 1', 'a 0 20 1'])
  }),
)

async function commitAs05(records: RecordStore, watermarkMs: number, windows: unknown[]) {
  const checkpoint = await checkpointsOf(records).claim('x', 'old')
  const number = (checkpoint.generation << 32n) + 1n
  const head = { cursors: [], time: { watermarkMs, progressMs: [] }, totals: {}, ends: [] }
  await snapshotSpace(records, 'x').write(number, [
    ['head', head],
    ...windows.map((row) => ['window', row]),
  ])
  await checkpoint.advance(number)
}

it(
  'sliding windows of 0.5 continue in slices',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    await commitAs05(records, 10, [
      ['a', -10, 10, [1]],
      ['a', 0, 20, [3]],
      ['a', 10, 30, [2]],
    ])
    const first = await claim(records)
    expect(close(first, 10)).toEqual(['a -10 10 1'])
    for (const at of [9, 19, 29, 49]) first.state.windows.add('a', at, 10 * at)
    await first.commit()
    expect(await stored(records, 'aggregation/x')).toEqual([])
    const totals = [
      ['a', 0, 20, [283]],
      ['a', 10, 30, [482]],
      ['a', 20, 40, [290]],
      ['a', 30, 50, [490]],
      ['a', 40, 60, [490]],
    ]
    expect(close(await claim(records), 99)).toEqual(totals.map((row) => row.join(' ')))
  }),
)

it(
  'a straggler does not reopen a session that 0.5 or an earlier process has closed',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const window = sessionWindow({ gapMs: 10 })
    await commitAs05(records, 100, [['a', 95, 105, [1]]])
    const first = await claim(records, window)
    close(first, 100)
    expect([first.state.windows.add('b', 99, 1), first.state.windows.add('a', 96, 2)]).toEqual([
      false,
      true,
    ])
    expect(close(first, 110)).toEqual(['a 95 106 3'])
    await first.commit()
    const { windows } = (await claim(records, window)).state
    expect([windows.add('a', 105, 1), windows.add('b', 105, 1)]).toEqual([false, true])
  }),
)
