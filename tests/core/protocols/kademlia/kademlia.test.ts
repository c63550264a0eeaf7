import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { kademlia } from '../../../../src/core/protocols/kademlia/kademlia.ts'
import type { KademliaMessage } from '../../../../src/core/protocols/kademlia/types.ts'
import { Overlay } from '../../../scenarios/hash-table/overlay.sim.ts'

const contactsOf = (overlay: Overlay, name: string) =>
  overlay.members
    .get(name)
    ?.view()
    .buckets.flatMap(({ contacts }) => contacts)
const holdersOf = (overlay: Overlay) =>
  [...overlay.members].filter(([, machine]) => machine.counts().values > 0).map(([name]) => name)

/** Addresses and keys are their own ids. */
function numbered(names: readonly string[], options: object = {}): Overlay {
  const overlay = new Overlay(1, { copies: 1, hash: Number, ...options })
  for (const name of names) {
    overlay.add(name, names.slice(0, 1))
    overlay.deliver()
  }
  return overlay
}

it('DH-1, DH-3: among 128 members that joined through one, a lookup finds the 8 closest within 7 hops', () => {
  const overlay = new Overlay(1, { copies: 3 })
  overlay.grow(128)
  for (const [name, machine] of overlay.members) {
    const { closest, hops } = overlay.get(name, `key of ${name}`)
    expect(closest).toEqual(overlay.closest(`key of ${name}`, 8))
    expect(hops).toBeLessThanOrEqual(7)
    expect(machine.counts().contacts).toBeLessThanOrEqual(8 * 7)
  }
})

it('DH-1: a full bucket keeps an old contact until it fails a ping', () => {
  const overlay = numbered(['0', '8', '9'], { bucketSize: 2 })
  function knock(name: string): void {
    overlay.nowMs += 60_000
    overlay.add(name, ['0'])
    overlay.deliver()
  }
  knock('10')
  expect(contactsOf(overlay, '0')?.toSorted()).toEqual(['8', '9'])
  for (const name of ['8', '9', '10']) overlay.members.delete(name)
  knock('11')
  overlay.pass(5_000)
  expect(contactsOf(overlay, '0')).toEqual(['11'])
})

it('DH-1, DH-3: a refresh finds a dead holder, and the new copy expires when the old would have', () => {
  const overlay = numbered(['0', '1', '2', '3'], { copies: 2 })
  overlay.set('0', '3', 'a', 100_000)
  overlay.members.delete('3')
  overlay.pass(99_999)
  expect(holdersOf(overlay)).toEqual(['1', '2'])
  overlay.pass(1)
  expect(overlay.get('0', '3').value).toBeUndefined()
})

it('DH-1: a full member is passed over, and republishing brings it the value when it has room', () => {
  const overlay = numbered(['0', '8'], { valuesMax: 1, republishEveryMs: 10_000 })
  expect(['1', '2', '3'].map((key) => overlay.set('0', key, 'a', key === '1' ? 100 : 1e6))).toEqual(
    [['0'], ['8'], []],
  )
  overlay.pass(30_000)
  expect(holdersOf(overlay)).toEqual(['0'])
})

it('DH-3: a member that restarts at its address gets its copies again, and equal ids do no harm', () => {
  const overlay = numbered(['a', 'b', 'c'], { copies: 2, hash: () => 7 })
  overlay.set('c', 'key', 'value')
  overlay.add('a', ['c'])
  overlay.deliver()
  expect(holdersOf(overlay)).toEqual(['a', 'b'])
})

it('DH-4: a member that leaves delays no read', () => {
  const overlay = numbered(['0', '1', '2'])
  overlay.run('1', (machine) => machine.leave(0))
  expect(overlay.get('0', '1').closest).toEqual(['0', '2'])
  expect(overlay.nowMs).toBe(0)
})

function lonely() {
  let draws = 0
  const machine = kademlia({
    self: '4000000',
    copies: 1,
    hash: Number,
    random: () => ++draws / 1e6,
  })
  machine.join(0, ['1000000'])
  return machine
}

it('DH-5: forged replies and hearsay make no contacts', () => {
  const machine = lonely()
  const id = machine.take().send[0]?.message.id ?? 0
  const body = { type: 'reply', contacts: ['5', '6'] } as const
  machine.receive(0, '7', { id, incarnation: 1, body })
  machine.receive(0, '1000000', { id: id + 1, incarnation: 1, body })
  expect(machine.counts().contacts).toBe(0)
  machine.receive(0, '1000000', { id, incarnation: 1, body })
  expect(machine.counts().contacts).toBe(1)
})

it('DH-5: a lookup that is led on with ever closer addresses ends', () => {
  const machine = lonely()
  machine.take()
  machine.get(0, 1, '0')
  let outputs = machine.take()
  for (let step = 0; step < 1_000 && outputs.send.length > 0; step++) {
    for (const { to, message } of outputs.send) {
      machine.receive(0, to, {
        ...message,
        body: { type: 'reply', contacts: [String(Number(to) - 1)] },
      })
    }
    outputs = machine.take()
  }
  expect(outputs.events.at(-1)).toMatchObject({ type: 'got', requests: 512 })
})

it('DH-5: a random message is refused before it changes anything, or leaves the table within its bounds', async () => {
  const machine = lonely()
  const junk = fc.jsonValue({ maxDepth: 1 })
  const type = fc.constantFrom('ping', 'leave', 'find-node', 'find-value', 'store', 'reply', '?')
  const bodies = fc.oneof(
    junk,
    fc.record({ type, key: junk, target: junk, copy: junk, contacts: junk }),
  )
  for (const [from, body] of (await fc.sample(bodies, { seed: 1, numRuns: 500 })).entries()) {
    const before = machine.view()
    try {
      machine.receive(0, String(from), { id: 1, incarnation: 1, body } as KademliaMessage)
    } catch (error) {
      expect(error).toMatchObject({ code: 'corrupt-data' })
      expect(machine.view()).toEqual(before)
    }
  }
  expect(machine.counts().contacts).toBe(8)
})

it.each([1, 2, 3, 4, 5])('DH-4: members that start together form no islands, seed %i', (seed) => {
  const overlay = new Overlay(seed, { copies: 3 })
  const names = Array.from({ length: 40 }, (_, index) => `m${index}`)
  for (const name of names) overlay.add(name, names)
  overlay.deliver()
  overlay.set('m0', 'key', 'value')
  expect(names.filter((name) => overlay.get(name, 'key').value !== 'value')).toEqual([])
})

it('DH-4: when 22 of 24 members leave together, no value is lost', () => {
  const overlay = new Overlay(1, { copies: 2 })
  const names = Array.from({ length: 24 }, (_, index) => `m${index}`)
  const keys = names.map((name) => `key of ${name}`)
  for (const name of names) overlay.add(name, names)
  overlay.deliver()
  for (const key of keys) overlay.set('m0', key, key)
  for (const name of names.slice(2)) overlay.run(name, (machine) => machine.leave(overlay.nowMs))
  overlay.pass(10_000, () => overlay.members.size === 2)
  expect(keys.map((key) => overlay.get('m0', key).value)).toEqual(keys)
  expect(overlay.members.size).toBe(2)
})

it('DH-4: when all members leave together, none waits for another or offers it every value', () => {
  const overlay = new Overlay(1, { copies: 3 })
  const names = Array.from({ length: 12 }, (_, index) => `m${index}`)
  for (const name of names) overlay.add(name, names)
  overlay.deliver()
  for (let key = 0; key < 200; key++) overlay.set('m0', `${key}`, 'value')
  let stores = 0
  overlay.arrivals = ({ message }) => {
    if (message.body.type === 'store') stores += 1
    return 1
  }
  for (const name of names) overlay.run(name, (machine) => machine.leave(overlay.nowMs))
  overlay.pass(2_001, () => overlay.members.size === 0)
  expect(overlay.members.size).toBe(0)
  expect(stores).toBeLessThan(12 * 11 * 8)
})
