import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { leased } from '../../../../src/features/coordination/membership/leased.ts'
import {
  type Member,
  type Membership,
  membership,
} from '../../../../src/features/coordination/membership/membership.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { partitionableRuntime } from '../../../scenarios/discovery/partitioned-store.sim.ts'

const ttlMs = 2_000
// As in two files that know nothing of each other: the same options are the same membership.
const tillsOf = (node: HoldfastNode): Membership =>
  membership(node, 'tills', { detector: leased({ ttlMs }) })

const shown = (members: readonly Member[]): string =>
  members.map(({ process, state, metadata }) => `${process} ${state} ${metadata.shop}`).join(', ')

/** A node of another process, whose way to the registry can be cut. */
function process({ node, another }: NodeFixture, name: string) {
  const weak = partitionableRuntime(node.runtime)
  const identity = { ...node.runtime.identity, process: name }
  const own = another({ runtime: { ...weak.runtime, identity } })
  return { node: own, cut: weak.cut }
}

describe('membership', () => {
  it(
    'who joins is seen by all, and who leaves is gone at once',
    withNode(async (fixture) => {
      const { timers } = fixture.node.runtime
      const [one, two] = [process(fixture, 'till-1'), process(fixture, 'till-2')]
      const tills = tillsOf(fixture.node)
      await fixture.node.start()
      expect(tills.current()).toEqual([])
      const seen: string[] = []
      const stop = new AbortController()
      const watching = (async () => {
        for await (const members of tills.watch({ signal: stop.signal })) seen.push(shown(members))
      })()
      const self = await tillsOf(one.node).join({ shop: 'harbour' })
      await sleep(timers, 500)
      await tillsOf(two.node).join({ shop: 'station' })
      await sleep(timers, 500)
      expect(shown(tillsOf(two.node).current())).toBe('')
      await self.stop()
      expect(self.signal.aborted).toBe(true)
      await sleep(timers, 500)
      await two.node.stop()
      await sleep(timers, 500)
      stop.abort()
      await watching
      const [first, second] = ['till-1 alive harbour', 'till-2 alive station']
      expect(seen).toEqual(['', first, `${first}, ${second}`, second, ''])
      await one.node.stop()
    }),
  )

  it(
    'a member that cannot be heard is gone after its time to live, and comes back by itself',
    withNode(async (fixture) => {
      const { timers } = fixture.node.runtime
      const one = process(fixture, 'till-1')
      const tills = tillsOf(fixture.node)
      await fixture.node.start()
      await tillsOf(one.node).join({ shop: 'harbour' })
      await sleep(timers, 1_000)
      one.cut(true)
      await sleep(timers, ttlMs / 2)
      expect(tills.current()).toHaveLength(1)
      await sleep(timers, ttlMs + 3_000)
      expect(tills.current()).toHaveLength(0)
      one.cut(false)
      await sleep(timers, 15_000)
      expect(shown(tills.current())).toBe('till-1 alive harbour')
      await one.node.stop()
    }),
  )

  it(
    'without the registry all are suspect, and nobody is forgotten',
    withNode(async (fixture) => {
      const { timers } = fixture.node.runtime
      const [one, observer] = [process(fixture, 'till-1'), process(fixture, 'office')]
      const tills = tillsOf(observer.node)
      await observer.node.start()
      await tillsOf(one.node).join({ shop: 'harbour' })
      await sleep(timers, 1_000)
      observer.cut(true)
      await sleep(timers, 60_000)
      expect(shown(tills.current())).toBe('till-1 suspect harbour')
      observer.cut(false)
      await sleep(timers, 5_000)
      expect(shown(tills.current())).toBe('till-1 alive harbour')
      await Promise.all([one.node.stop(), observer.node.stop()])
    }),
  )

  it(
    'a restarted process counts once, and its former self leaves unnoticed',
    withNode(async (fixture) => {
      const { timers } = fixture.node.runtime
      const [old, young] = [process(fixture, 'till-1'), process(fixture, 'till-1')]
      const tills = tillsOf(fixture.node)
      await fixture.node.start()
      const former = await tillsOf(old.node).join({ shop: 'harbour' })
      old.cut(true)
      await tillsOf(young.node).join({ shop: 'station' })
      await sleep(timers, 1_000)
      expect(shown(tills.current())).toBe('till-1 alive station')
      old.cut(false)
      await former.stop()
      await old.node.stop()
      await sleep(timers, 10_000)
      expect(shown(tills.current())).toBe('till-1 alive station')
      await young.node.stop()
    }),
  )

  it(
    'wrong arguments say what was expected',
    withNode(async ({ node }) => {
      const tills = membership(node, 'hasty', { detector: leased({ ttlMs: 100 }) })
      for (const wrong of [null, 7, { shop: 7 }, { shop: 'x'.repeat(5_000) }, { a: '\ud800' }]) {
        await expect(tills.join(wrong as never)).rejects.toMatchObject({ code: 'invalid-argument' })
      }
      expect(() => membership(node, 'other', { detector: 'swim' as never })).toThrow('leased(')
      expect(() => leased({ ttlMs: 99 })).toThrow('ttlMs of leased() is 99; expected')
    }),
  )
})

it(
  'members are suspect soon after the registry has gone silent, before its calls fail',
  withNode(async ({ node, another }) => {
    const { timers, sql } = node.runtime
    let silence: Promise<void> | undefined
    async function open(options) {
      const file = await sql.open(options)
      const run = async (batch) => Promise.resolve(silence).then(() => file.run(batch))
      return { run, listen: (topic, wake) => file.listen(topic, wake), close: () => file.close() }
    }
    const observer = another({ runtime: { ...node.runtime, sql: { open } } })
    await tillsOf(node).join()
    const tills = tillsOf(observer)
    await observer.start()
    silence = sleep(timers, 8_000)
    await sleep(timers, 1.5 * ttlMs)
    expect(tills.current()).toMatchObject([{ state: 'suspect' }])
    await sleep(timers, 8_000)
    expect(tills.current()).toMatchObject([{ state: 'alive' }])
  }),
)
