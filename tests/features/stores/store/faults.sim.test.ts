/** Three processes with three callers each append to one list and take each other's codes, while they and the engine fail. */
import { expect, it } from 'vitest'
import { type Store, store } from '../../../../src/api/data.ts'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { batchedEntries } from '../../../../src/drivers/shared/entries/batched-entries.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import type { World } from '../../../../src/testing/world.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { times } from './fixture.ts'

function scenario(world: World): void {
  const [confirmed, refused, taken] = [new Set(), new Set(), new Set()]
  let items = 0

  async function append(lists: Store<number[]>, item: number) {
    const before = [...confirmed]
    let attempts = 0
    const list = await lists.update('list', (old = []) => {
      if (++attempts > 1) world.reached('a conflict')
      return [...old, item]
    })
    if (before.some((one) => !list.includes(one))) world.fail('lost', String(list))
    if (new Set(list).size < list.length) world.fail('applied twice', String(list))
    if (list.some((one) => refused.has(one))) world.fail('phantom', String(list))
    confirmed.add(item)
  }

  async function take(codes: Store<number>) {
    const code = await codes.take('code')
    if (code === undefined) return
    if (taken.has(code) || refused.has(code)) world.fail('taken twice, or phantom', String(code))
    taken.add(code)
    world.reached('a code was taken')
  }

  for (const name of ['a', 'b', 'c']) {
    let rounds = 0
    world.process(name, async (node) => {
      const { random, timers, clock } = node.runtime
      const s = store(node, 's')
      for (; rounds < 30; rounds += 1) {
        await sleep(timers, 100 - (clock.wallMs() % 100))
        await times(3, () => {
          const [item, choice] = [++items, random.fraction('kind')]
          const call = choice < 0.4 ? append(s, item) : choice < 0.7 ? take(s) : s.set('code', item)
          return call.catch((error) => {
            if (outcomeOf(error) === 'invalid') throw error
            if (outcomeOf(error) === 'not-applied') refused.add(item)
            world.reached('a call failed')
          })
        })
      }
    })
  }
}

it('KV-1, KV-2: no update is lost or applied twice, and no value is taken twice', async () => {
  const faults = ['kill', 'pause', 'machine-crash', 'partition', 'stream-break'] as const
  const seeds = seedBudget({ short: 4, long: 100 })
  const report = await simulate({ faults, durationMs: 3_000, livenessMs: 300_000, seeds }, scenario)
  expectClean(report, seeds / 2)
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining(['a conflict', 'a code was taken', 'a call failed']),
  )
})

it(
  'the calls on a key do not each wait for a timeout of the engine',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    async function put() {
      await sleep(node.runtime.timers, 6_000)
      throw new OutcomeUnknownError('no reply')
    }
    const codes = store({ ...node, port: async () => ({ ...records, entries: { put } }) }, 'codes')
    const outcomes = await times(3, () => codes.add('ann', 1).catch(outcomeOf))
    expect(outcomes).toEqual(['unknown', 'not-applied', 'not-applied'])
  }),
)

it(
  'a backlog of batches fails unsent in an outage',
  withNode(async ({ node }) => {
    const fail = () => Promise.reject(new OutcomeUnknownError('no reply'))
    const { get, put } = batchedEntries(
      node.runtime.timers,
      { sizeMax: 1, inFlightMax: 1 },
      () => ({ read: fail, write: fail }),
    )
    for (const call of [(key) => get('s', key, false), (key) => put('s', { key, value: '1' })]) {
      const outcomes = await times(20, (index) => call(String(index)).catch(outcomeOf))
      expect([outcomes[0], outcomes.at(-1)]).toEqual(['unknown', 'not-applied'])
    }
  }),
)
