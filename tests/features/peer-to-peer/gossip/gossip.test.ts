import { expect, it } from 'vitest'
import type { Network } from '../../../../src/core/runtime/network.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { lwwMap, orSet, pnCounter } from '../../../../src/features/peer-to-peer/gossip/crdts.ts'
import { gossip } from '../../../../src/features/peer-to-peer/gossip/gossip.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

function shop(
  { node: { runtime }, another }: NodeFixture,
  process: string,
  network = runtime.network,
) {
  // Each calls the first of its peers by name.
  const fraction = (label: string) => (label === 'gossip' ? 0 : runtime.random.fraction(label))
  const identity = { ...runtime.identity, process }
  const node = another({
    runtime: { ...runtime, identity, network, random: { ...runtime.random, fraction } },
  })
  return { node, prices: gossip(node, 'prices', { state: lwwMap<number>(), everyMs: 60_000 }) }
}

it(
  'the state survives a rolling restart: a start catches up, and a stop hands over',
  withNode(async (fixture) => {
    let old = shop(fixture, 'first')
    for (let key = 0; key < 100; key++) old.prices.state.set(`sku-${key}`, key)
    await old.node.start()
    for (const name of ['second', 'third']) {
      const next = shop(fixture, name)
      await next.node.start()
      expect(next.prices.state.keys()).toEqual(old.prices.state.keys())
      old.prices.state.set(name, 1)
      await old.node.stop()
      expect(next.prices.state.get(name)).toBe(1)
      old = next
    }
    await old.node.stop()
    expect(old.prices.state.keys()).toHaveLength(102)
    expect(() => old.prices.state.set('late', 1)).toThrow(
      expect.objectContaining({ code: 'closed' }),
    )
  }),
)

it(
  'processes that start together catch up with an old one, and those that stop together hand over to one that stays',
  withNode(async (fixture) => {
    const { clock, timers, network } = fixture.node.runtime
    const deafUntilMs = clock.monotonicMs() + 1_500
    const bind: Network['bind'] = (address, receive) =>
      network.bind(address, (datagram) => clock.monotonicMs() > deafUntilMs && receive(datagram))
    const old = shop(fixture, 'old', { ...network, bind })
    old.prices.state.set('old', 1)
    await old.node.start()
    const young = [...'ab'].map((name) => shop(fixture, name))
    await Promise.all(young.map(({ node }) => node.start()))
    expect(young.map(({ prices }) => prices.state.get('old'))).toEqual([1, 1])
    await sleep(timers, 2_000)
    young[0]?.prices.state.set('last', 1)
    await Promise.all(young.map(({ prices }) => prices.stop()))
    expect(old.prices.state.keys()).toEqual(['last', 'old'])
    await Promise.all([old, ...young].map(({ node }) => node.stop()))
  }),
)

it(
  'a whole group starts and stops together without waiting out its limits',
  withNode(async (fixture) => {
    const { clock } = fixture.node.runtime
    const all = [...'abcde'].map((name) => shop(fixture, name))
    const beganMs = clock.monotonicMs()
    await Promise.all(all.map(({ node }) => node.start()))
    await Promise.all(all.map(({ prices }) => prices.stop()))
    expect(clock.monotonicMs() - beganMs).toBeLessThan(2_000)
    await Promise.all(all.map(({ node }) => node.stop()))
  }),
)

it(
  'a stop before the start warns that its changes went nowhere',
  withNode(async ({ another }) => {
    const events: string[] = []
    const node = another({ observe: [{ event: (name) => events.push(name) }] })
    gossip(node, 'tills', { state: orSet() }).state.add('till-7')
    await node.stop()
    expect(events).toContain('gossipNotHandedOver')
  }),
)

it(
  'one name is one state, of one type',
  withNode(async ({ node }) => {
    expect(gossip(node, 'a', { state: orSet() })).toBe(gossip(node, 'a', { state: orSet() }))
    expect(() => gossip(node, 'a', { state: pnCounter() })).toThrow(
      expect.objectContaining({ code: 'invalid-argument' }),
    )
  }),
)

it('items are compared by value, and what JSON would turn into null is refused', () => {
  const set = orSet().create('a')
  for (const item of [{ a: 1, b: 2 }, { b: 2, a: 1 }, 1, '1']) set.add(item)
  set.delete(1)
  expect(set.values()).toEqual(['1', { a: 1, b: 2 }])
  expect(() => set.add(Number.NaN)).toThrow('item of the set is NaN, which JSON cannot carry')
})

it.each([new Set([1]), new Map([[1, 2]]), /a/, Number.NaN, new Date(Number.NaN), 1n])(
  'sets refuse %o, which JSON cannot hold, and maps keep it',
  (part) => {
    const [set, map] = [orSet().create('a'), lwwMap().create('a')]
    set.add({ part: {} })
    for (const call of [set.add, set.has, set.delete])
      expect(() => call({ part })).toThrow(expect.objectContaining({ code: 'invalid-argument' }))
    map.set('key', { part })
    expect([set.values(), map.get('key')]).toEqual([[{ part: {} }], { part }])
  },
)

it.each([new Date(0), undefined, new Uint8Array(), new URL('a:b')])(
  'sets and maps accept %o, which loses no content as JSON',
  (part) => {
    const [set, map] = [orSet().create('a'), lwwMap().create('a')]
    const value = { parts: [{ part }], none: null }
    set.add(value)
    map.set('key', value)
    const stored = JSON.parse(JSON.stringify(value))
    expect([set.has(value), set.values(), map.get('key')]).toEqual([true, [stored], value])
    expect(() => set.add([part, new Set([1])])).toThrow('has a Set at [1]')
  },
)
