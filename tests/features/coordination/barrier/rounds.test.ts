import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { barrier } from '../../../../src/features/coordination/barrier/barrier.ts'
import { latch } from '../../../../src/features/coordination/barrier/latch.ts'
import {
  breakRound,
  joinRound,
  roundState,
} from '../../../../src/features/coordination/barrier/rounds.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

describe('rounds of a barrier', () => {
  it('tells how a round ended after many later ones, unless its record is of 0.2', () => {
    let ids = 0
    const join = (record, party) => joinRound(record, party, 2, () => `round-${++ids}`)
    const first = join({ rounds: [] }, 'a')
    const second = join(join(first, 'b'), 'c')
    let record = breakRound(second, 'c')
    for (let party = 0; party < 20; party++) record = join(record, `later-${party}`)
    expect([roundState(record, 'round-1', first), roundState(record, 'round-2', second)]).toEqual([
      'complete',
      'broken',
    ])
    expect(roundState(join({ rounds: record.rounds }, 'z'), 'round-2', second)).toBe('forgotten')
  })

  const events = recordedEvents()
  it(
    'waits for the largest number of parties, and says what it waits for',
    withNode(
      async ({ node, another }) => {
        const old = another()
        const enter = (on, parties) =>
          barrier(on, 'stocktake', { parties, ttlMs: 60_000 }).enter('2026')
        let passed = 0
        const waiting = [enter(node, 3).then(() => passed++)]
        await sleep(node.runtime.timers, 1_000)
        waiting.push(enter(old, 2).then(() => passed++))
        await sleep(node.runtime.timers, 61_000)
        expect(passed).toBe(0)
        expect(events.of('partiesDiffer')).toMatchObject([{ parties: 2, other: 3 }])
        expect(events.of('partiesMissing')[0]).toMatchObject({
          key: '2026',
          arrived: 2,
          parties: 3,
        })
        await Promise.all([...waiting, enter(old, 2)])
        await old.stop()
      },
      { observe: events.observe },
    ),
  )

  it(
    'a latch is open once parties is lowered to the number that has counted down',
    withNode(async ({ node, another }) => {
      const old = another()
      const before = latch(old, 'imported', { parties: 3 })
      for (const id of ['a', 'b']) await before.countDown('monday', { id })
      await old.stop()
      await expect(latch(node, 'imported', { parties: 2 }).wait('monday')).resolves.toBeUndefined()
    }),
  )
})
