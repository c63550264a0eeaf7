/** Shards and copies on several SQLite files, of which some fail. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import {
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { searchEngines } from '../../../src/features/search/search-engines.ts'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import { type NodeFixture, withNode } from '../../../src/testing/with-node.ts'
import {
  type Interference,
  unreliableEngine,
} from '../../scenarios/search/unreliable-engine.sim.ts'

const definition = { schema: z.object({ name: z.string() }), fields: { name: 'text' } } as const
const down: Interference = () => Promise.reject(new UnavailableError('it is down'))

/** A node with an index on the files that have these letters as names. */
function indexOn(files: string, fixture: NodeFixture, options: object, skewMs = 0) {
  const { runtime } = fixture.node
  const faults: Record<string, Interference | undefined> = {}
  const engines = [...files].map((file) =>
    unreliableEngine(`/${file}.db`, (run, batch) => faults[file]?.(run, batch) ?? run()),
  )
  const clock = { ...runtime.clock, wallMs: () => runtime.clock.wallMs() + skewMs }
  const node = fixture.another({ search: searchEngines(engines), runtime: { ...runtime, clock } })
  const index = searchIndex(node, 'products', { ...definition, ...options })
  const pass = (durationMs: number) => sleep(runtime.timers, durationMs)
  return {
    index,
    faults,
    pass,
    silent: ((run) => pass(60_000).then(run)) satisfies Interference as Interference,
    fill: (length: number) =>
      Promise.all(Array.from({ length }, (_, at) => index.set(`p${at}`, { name: 'soap' }))),
    names: async () =>
      (await index.find('')).hits.map(({ id, document }) => `${id}:${document.name}`),
    [Symbol.asyncDispose]: () => node.stop(),
  }
}

it(
  'SE-4: a shard that fails or is silent is an error, or with `partial` is named',
  withNode(async (fixture) => {
    await using opened = indexOn('ab', fixture, { shards: 2 })
    const { index, faults, silent } = opened
    await opened.fill(10)
    for (faults.b of [down, silent]) {
      await expect(index.find('soap')).rejects.toMatchObject({
        code: 'unavailable',
        details: { shard: 'products/1' },
      })
      const { hits, total, missing } = await index.find('soap', { partial: true })
      expect([missing, hits.length, total > 0 && total < 10]).toEqual([['products/1'], total, true])
    }
    const impatient = new AbortController()
    fixture.node.runtime.timers.schedule(50, () => impatient.abort())
    await expect(index.find('soap', { signal: impatient.signal })).rejects.toMatchObject({
      code: 'cancelled',
    })
    faults.a = down
    await expect(index.find('soap', { partial: true })).rejects.toMatchObject({
      code: 'unavailable',
    })
  }),
)

it(
  'SE-8: a silent copy delays one search, and the next ones go to the other',
  withNode(async (fixture) => {
    await using opened = indexOn('ab', fixture, { shards: 2, copies: 2 })
    await opened.fill(10)
    const sound = await opened.index.find('soap')
    opened.faults.a = opened.silent
    for (const timeoutMs of [300, 100])
      expect(await opened.index.find('soap', { timeoutMs })).toEqual(sound)
  }),
)

it(
  'SE-7: a write that reached one copy of two is unknown, and the other copy gets it by replay',
  withNode(async (fixture) => {
    await using opened = indexOn('ab', fixture, { copies: 2 })
    const { index, faults } = opened
    await opened.fill(2)
    faults.b = down
    await expect(index.delete('p0')).rejects.toMatchObject({ outcome: 'unknown' })
    faults.a = down
    await expect(index.delete('p1')).rejects.toMatchObject({ outcome: 'not-applied' })
    faults.a = faults.b = undefined
    await opened.pass(6_000)
    faults.a = down
    expect(await opened.names()).toEqual(['p1:soap'])
  }),
)

it(
  'SE-7: a copy that replaces a lost disk answers only when it is filled',
  withNode(async (fixture) => {
    {
      await using before = indexOn('ab', fixture, { copies: 2 })
      await before.fill(120)
    }
    await using opened = indexOn('cb', fixture, { copies: 2 })
    opened.faults.b = down
    await expect(opened.index.find('soap')).rejects.toMatchObject({ code: 'unavailable' })
    opened.faults.b = undefined
    expect((await opened.index.find('soap')).total).toBe(120)
    await opened.pass(6_000)
    opened.faults.b = down
    expect((await opened.index.find('soap')).total).toBe(120)
  }),
)

it(
  'engines in another order are refused',
  withNode(async (fixture) => {
    await using right = indexOn('ab', fixture, { shards: 2 })
    await right.fill(10)
    await using wrong = indexOn('ba', fixture, { shards: 2 })
    await expect(wrong.index.find('', { partial: true })).rejects.toMatchObject({
      code: 'configuration',
    })
  }),
)

it(
  'SE-7: under refusals, lost answers and skewed clocks, the copies agree and lose no confirmed write',
  withNode(async (fixture) => {
    const options = { copies: 3, confirmedBy: 2 }
    await using early = indexOn('abc', fixture, options, 3_600_000)
    await using late = indexOn('abc', fixture, options)
    const withProbability = (share: number) =>
      fixture.node.runtime.random.fraction('faults') < share
    const flaky: Interference = async (run, batch) => {
      const outcome = await (withProbability(0.08) ? down(run, batch) : run())
      if (withProbability(0.08)) throw new OutcomeUnknownError('the answer was lost')
      return outcome
    }
    await late.fill(30)
    for (const { faults } of [early, late]) Object.assign(faults, { a: flaky, b: flaky, c: flaky })
    const confirmed = new Map<string, string>()
    const unknown = new Set<string>()
    for (let step = 0; step < 90; step++) {
      const [id, name] = [`p${Math.floor(step / 3)}`, `v${step}`]
      await (withProbability(0.5) ? early : late).index.set(id, { name }).then(
        () => confirmed.set(id, name),
        (error) => outcomeOf(error) === 'unknown' && unknown.add(name),
      )
      await late.pass(300)
    }
    expect([confirmed.size > 20, unknown.size > 0]).toEqual([true, true])
    Object.assign(late.faults, { a: undefined, b: undefined, c: undefined })
    await late.pass(12_000)
    const agreed = await late.index.find('', { limit: 30 })
    const wrong = agreed.hits.filter(
      ({ id, document: { name } }) => name !== (confirmed.get(id) ?? 'soap') && !unknown.has(name),
    )
    expect([agreed.total, wrong]).toEqual([30, []])
    for (const file of 'abc') {
      Object.assign(late.faults, { a: down, b: down, c: down, [file]: undefined })
      expect(await late.index.find('', { limit: 30 })).toEqual(agreed)
    }
  }),
)
