import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { LwwMapReplica } from '../../../../src/core/protocols/crdt/crdts.ts'
import { join } from '../../../../src/core/protocols/crdt/entry.ts'
import type { ReplicaSettings } from '../../../../src/core/protocols/crdt/replica.ts'
import {
  Gossip,
  type GossipEvent,
  type GossipMessage,
} from '../../../../src/core/protocols/gossip/gossip.ts'
import { gossipSpread } from '../../../scenarios/gossip/experiments.sim.ts'
import { MachineNetwork } from '../../../scenarios/gossip/machine-network.sim.ts'

function pair(settings: Partial<ReplicaSettings> = {}) {
  const network = new MachineNetwork<Gossip, GossipMessage, GossipEvent>(1)
  function member(id: string, other: string): LwwMapReplica {
    const replica = new LwwMapReplica({ id, wallMs: () => network.nowMs, ...settings })
    network.start(id, new Gossip(0, { replica, everyMs: 100, random: network.random }))
    network.machine(id).peers([other])
    return replica
  }
  function partitionFor(durationMs: number): void {
    network.lossShare = 1
    network.pass(durationMs)
    network.lossShare = 0
  }
  const sizes: number[] = []
  network.received = (_, message) => sizes.push(JSON.stringify(message).length)
  return { network, cutFor: partitionFor, sizes, a: member('a', 'b'), b: member('b', 'a') }
}

it.each(['push', 'pull', 'push-pull'] as const)(
  'GO-1: %s at 30 percent loss takes O(log n) rounds',
  (mode) => {
    for (const size of [10, 200]) {
      const { curve, bytes } = gossipSpread(size, 0.3, mode)
      expect(curve.length).toBeLessThan(5 * Math.log2(size))
      expect(bytes).toBeLessThan(300)
    }
  },
)

it('GO-2: merging is idempotent, commutative and associative', async () => {
  const cell = fc.tuple(
    fc.constantFrom('a', 'b', 'c'),
    fc.nat(1),
    fc.constantFrom<string | number>('1', 'x', 1, 2),
  )
  const cells = fc
    .uniqueArray(cell, { selector: ([tag]) => tag, maxLength: 3 })
    .map((list) => list.sort())
  const laws = fc.property(cells, cells, cells, (a, b, c) => {
    expect(join(a, a)).toEqual(a)
    expect(join(a, b)).toEqual(join(b, a))
    expect(join(join(a, b), c)).toEqual(join(a, join(b, c)))
  })
  await fc.assert(laws, { seed: 1, numRuns: 300 })
})

it('GO-2: a large state travels in bounded pieces, and one difference in it costs a few packets', () => {
  const { network, cutFor: partitionFor, sizes, a, b } = pair()
  for (let key = 0; key < 3_000; key++) a.set(`key-${key}`, 'x'.repeat(400))
  network.pass(300)
  expect(b.keys()).toHaveLength(3_000)
  expect(Math.max(...sizes)).toBeLessThan(1.01 * 2 ** 20)
  a.set('key-7', 'new')
  partitionFor(10_000)
  sizes.length = 0
  network.pass(100)
  expect(b.get('key-7')).toBe('new')
  expect(sizes.reduce((sum, size) => sum + size)).toBeLessThan(6_000)
})

it('GO-1: a digest fits into a packet, however much has changed', () => {
  const { network, a } = pair({ wallMs: () => 2e12 })
  for (let key = 0; key < 99; key++) a.set(`港${key}`, '"港"')
  network.machine('a').call()
  const { length } = new TextEncoder().encode(
    JSON.stringify(network.machine('a').take().send[0]?.message),
  )
  expect(length).toSatisfy((bytes: number) => bytes > 600 && bytes <= 800)
})

it.each([
  [9_000, 0],
  [11_000, 1],
])('GO-3: with tombstones of 10 s, a partition of %i ms leaves %i entries', (cutMs, entries) => {
  const { network, cutFor: partitionFor, a, b } = pair({ retainMs: 10_000 })
  a.set('key', 'old')
  network.pass(300)
  a.delete('key')
  partitionFor(cutMs)
  network.pass(2_000)
  expect([a.tree.count, b.tree.count]).toEqual([entries, entries])
})

it('a member whose list of peers lags can call back, until the caller falls silent', () => {
  const { network, cutFor: partitionFor } = pair()
  network.machine('a').peers([])
  network.pass(200)
  expect(network.machine('a').view().peers).toBe(1)
  partitionFor(1_200)
  expect(network.machine('a').view().peers).toBe(0)
})

it('GO-4: a full replica refuses writes and merges, and still deletes', () => {
  const { a } = pair({ bytesMax: 1_000 })
  const value = 'x'.repeat(900)
  a.set('one', value)
  expect(() => a.set('two', value)).toThrow(expect.objectContaining({ code: 'limit-exceeded' }))
  expect(['three', 'four'].map((key) => a.merge([key, [['', 1, value]]]))).toEqual([true, false])
  a.delete('one')
  expect(a.keys()).toEqual(['three'])
})

it('GO-4: the wire format and its hash stay as they are, and a malformed message changes nothing', () => {
  const { network, a } = pair()
  const entry = ['key', [['', 1, 'value']]]
  const good = {
    kind: 'digest',
    crdt: 'lwwMap',
    fromCaller: true,
    hash: 1,
    entries: [entry],
    compare: [],
    want: [],
  }
  const receive = (change: object) =>
    network.machine('a').receive(0, 'b', { ...good, ...change } as never)
  const cells = [null, ['', -1, ''], ['tag', 1, ''], ['', 1, {}], ['', 1, 'x'.repeat(70_000)]]
  for (const change of [
    ...cells.map((cell) => ({ entries: [entry, ['other', [cell]]] })),
    { crdt: 'orSet' },
    { want: new Array(5_000).fill([]) },
    { want: [['length']] },
    { compare: [[[0, 0, 0, 0], []]] },
  ]) {
    expect(() => receive(change)).toThrow('expected gossip')
  }
  expect(a.keys()).toEqual([])
  receive({})
  expect(a.tree.hash).toMatchInlineSnapshot(`148865551587021`)
})
