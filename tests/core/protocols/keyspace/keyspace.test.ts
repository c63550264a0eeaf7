import { expect, it } from 'vitest'
import { keyspaceMachine } from '../../../../src/core/protocols/keyspace/keyspace.ts'
import type { CallResult, Request } from '../../../../src/core/protocols/keyspace/types.ts'
import {
  type GroupSettings,
  groupOf,
  type Participant,
} from '../../../scenarios/keyspace/group.sim.ts'

function fixture(settings: Partial<GroupSettings> = {}) {
  const group = groupOf({ members: ['a', 'b', 'c'], ...settings }, ['client'], () => 2)
  const [a, b, c, client] = group.participants as [
    Participant,
    Participant,
    Participant,
    Participant,
  ]
  function call(
    who: Participant,
    consistency: Request['consistency'],
    key: string,
    more?: Partial<Request>,
  ) {
    const results: (CallResult | undefined)[] = []
    group.request(who, { consistency, key, ...more }, (reply) => results.push(reply))
    while (results.length === 0) group.pass(1)
    return results[0]?.values.join() || results[0]?.status
  }
  group.pass(100)
  return { group, a, b, c, client, call }
}

it('a client that crosses a split: each consistency refuses only what it must', () => {
  const { group, a, c, client, call } = fixture()
  for (const key of ['x', 'y']) call(a, 'causal', key, { value: 'old' })
  group.pass(50)
  c.side = 1
  expect(call(client, 'linearizable', 'x', { value: 'new' })).toBe('ok')
  client.side = 1
  expect(call(client, 'eventual', 'x')).toBe('old')
  expect(call(client, 'session', 'x')).toBe('unavailable')
  expect(call(client, 'session', 'y')).toBe('old')
  expect(call(client, 'causal', 'y')).toBe('unavailable')
  expect(call(c, 'causal', 'y', { value: 'apart' })).toBe('ok')
  expect(call(c, 'linearizable', 'y', { value: 'never' })).toBe('unavailable')
})

it('VC-2: a wiped member makes no majority with one that has missed a write', () => {
  const { group, a, b, c, call } = fixture()
  c.side = 1
  call(a, 'linearizable', 'x', { value: 'confirmed' })
  group.wipe(b)
  b.side = 1
  expect(call(c, 'linearizable', 'x')).toBe('unavailable')
  expect(b.machine.status()).toMatchObject({ isReady: false, awaited: ['a'] })
  a.side = 1
  group.pass(100)
  a.side = 0
  expect(call(c, 'linearizable', 'x')).toBe('confirmed')
})

it('VC-2: a write that outlives its disk in the network is dropped, and no session waits for it', () => {
  const { group, a, b, c, client, call } = fixture()
  c.side = 1
  a.lagMs = 200
  call(a, 'causal', 'x', { value: 'lost' })
  const atLeast = a.machine.position()
  group.wipe(a)
  group.pass(15)
  // Now b has answered the new member, and the late write reaches it before the end of the recovery does.
  a.side = 1
  group.pass(300)
  a.side = c.side = 0
  group.pass(100)
  for (const one of [a, b, c]) expect(one.machine.view().values).toEqual({})
  expect(call(client, 'causal', 'x', { atLeast })).toBe('ok')
})

it('VC-6: a tombstone waits for all members, and an old disk does not bring its value back', () => {
  const { group, a, c, call } = fixture()
  call(a, 'causal', 'x', { value: 'secret' })
  group.pass(50)
  const backup = { header: c.header, disk: new Map(c.disk) }
  c.side = 1
  call(a, 'causal', 'x', { value: null })
  group.pass(2_000)
  expect(a.machine.status().tombstones).toBe(1)
  c.side = 0
  group.pass(300)
  expect(a.disk.size).toBe(0)
  group.restart(Object.assign(c, backup))
  group.pass(300)
  expect([a.disk.size, c.disk.size, c.header?.isReady]).toEqual([0, 0, true])
})

it('anti-entropy sends the keys that changed, however many there are and however often', () => {
  const { group, a, c, call } = fixture()
  for (let key = 0; key < 300; key += 1) call(a, 'eventual', `k${key}`, { value: 'v' })
  group.pass(200)
  c.side = 1
  for (let round = 0; round < 100; round += 1) call(a, 'eventual', 'k7', { value: `v${round}` })
  group.pass(200)
  let entries = 0
  group.sent = (message) => {
    if (message.type === 'synced') entries += message.delta.entries.length
    if (message.type === 'sync') entries += message.push?.delta.entries.length ?? 0
  }
  group.pass(500)
  expect(entries).toBe(0)
  c.side = 0
  group.pass(500)
  expect(c.machine.view().values.k7).toEqual(['v99'])
  expect(entries).toBeLessThanOrEqual(4)
})

it('a burst of large writes that waits for its turn is not sent again and again', () => {
  const request = { key: 'x', consistency: 'eventual', value: 'v'.repeat(200_000) } as const
  const machine = keyspaceMachine({
    self: 'client',
    members: ['a'],
    incarnation: 'one',
    isDurable: false,
    timeoutMs: 60_000,
    retryMs: 250,
    everyMs: 1_000,
  })
  for (let id = 1; id <= 100; id += 1) machine.request(0, id, request)
  for (let nowMs = 0; nowMs < 6_000; nowMs += 250) machine.tick(nowMs)
  expect(machine.take().send.length).toBe(200)
})

it('a full copy refuses new keys and takes deletes; one that evicts makes room', () => {
  for (const evicts of [false, true]) {
    const { a, call } = fixture({ sizeMax: 100_000, evicts })
    const value = 'v'.repeat(4_000)
    const all = Array.from({ length: 50 }, (_, key) => call(a, 'serial', `k${key}`, { value }))
    expect(all.includes('full')).toBe(!evicts)
    expect(a.machine.status().size).toBeLessThanOrEqual(100_000)
    expect(call(a, 'serial', 'k0', { value: null })).toBe('ok')
  }
})

it('what has expired leaves all disks without being asked for', () => {
  const { group, a, b, c, call } = fixture()
  call(b, 'serial', 'x', { value: 'brief', retainMs: 100 })
  expect(call(c, 'serial', 'x')).toBe('brief')
  group.pass(500)
  expect([a, b, c].map(({ disk }) => disk.size)).toEqual([0, 0, 0])
})

it('of two unconfirmed conditional writes by former leaders, the one that was read stays', () => {
  const { group, a, b, c, call } = fixture()
  for (const [index, leader] of [a, b].entries()) {
    group.stored = ({ entries }) => {
      if (entries.length > 0) leader.side = index + 1
    }
    expect(call(leader, 'serial', 'x', { value: leader.name, expected: null })).toBe('unknown')
  }
  delete group.stored
  a.side = 0
  group.pass(100)
  expect(call(c, 'serial', 'x')).toBe('a')
  b.side = 0
  group.pass(100)
  expect(call(c, 'serial', 'x')).toBe('a')
})

it('in a shard no causal read misses a write, because its effect may be in another shard', () => {
  const { a, c, call } = fixture({ isShard: true })
  c.side = 1
  expect(call(a, 'causal', 'x', { value: 'cause' })).toBe('ok')
  expect(call(c, 'causal', 'x')).toBe('unavailable')
  c.side = 0
  expect(call(c, 'causal', 'x')).toBe('cause')
})
