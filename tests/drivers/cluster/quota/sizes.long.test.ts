/** Compares the estimate of the state's size with the heap that the state really takes. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import {
  type Command,
  decodeReply,
  encodeCommand,
  unwrapReply,
} from '../../../../src/drivers/cluster/state-machine/command.ts'
import { clusterMachine } from '../../../../src/drivers/cluster/state-machine/state-machine.ts'

setFlagsFromString('--expose-gc')
const collect: () => void = runInNewContext('gc')

/** Otherwise the machines of one case would be freed during the next. */
const retained: unknown[] = []

function heapBytes(): number {
  collect()
  collect()
  return process.memoryUsage().heapUsed
}

type Send = (call: string, values: unknown[], more?: Partial<Command>) => unknown

const put = (key: string, more: object = {}): unknown[] => [
  { space: 'orders', key, value: `value of ${key}`, expected: 'absent', ...more },
]
const long = (n: number): string => `${n}`.padEnd(200, 'k')
const lease = (name: string, n: number, more: object = {}): unknown[] => [
  {
    name,
    attemptId: `${n}`.padEnd(32, 'a'),
    holder: 'machine-1234',
    channel: 'c'.repeat(32),
    ttlMs: 60_000,
    place: 'fair',
    ...more,
  },
]
const times = { dueInMs: 5_000, expiresInMs: 90_000 }
const rate = { algorithm: 'bucket', count: 1, everyMs: 60_000, burst: 5, cost: 1 }

const kinds: Record<string, readonly [count: number, write: (send: Send, n: number) => unknown]> = {
  'small records': [50_000, (send, n) => send('records.put', put(`order-${n}`))],
  'records with times': [30_000, (send, n) => send('records.put', put(`order-${n}`, times))],
  'long keys with times': [20_000, (send, n) => send('records.put', put(long(n), times))],
  'keys with emoji': [30_000, (send, n) => send('records.put', put(`🐙${long(n)}`))],
  'large values': [100, (send, n) => send('records.put', put(`${n}`, { value: 'é'.repeat(1e5) }))],
  'wide values': [100, (send, n) => send('records.put', put(`${n}`, { value: '水'.repeat(1e5) }))],
  spaces: [5_000, (send, n) => send('records.put', put('key', { space: `space-${n}` }))],
  namespaces: [1_000, (send, n) => send('records.put', put('key'), { in: `namespace-${n}` })],
  ids: [30_000, (send, n) => send('records.add', ['s', 'n', { by: 1, id: `payment-${n}` }])],
  'long ids': [20_000, (send, n) => send('records.add', ['s', 'n', { by: 1, id: long(n) }])],
  'rate limits': [20_000, (send, n) => send('rates.take', [[[{ ...rate, key: `user-${n}` }]]])],
  leases: [20_000, (send, n) => send('leases.acquire', lease(`lock-${n}`, n))],
  waiters: [30_000, (send, n) => send('leases.acquire', lease(`lock-${n % 1_000}`, n))],
  registry: [
    10_000,
    (send, n) =>
      send('registry.register', [send('registry.open', [60_000, 'owner']), `key-${n}`, long(n)]),
  ],
  'remembered results': [
    10_000,
    (send) => {
      const session = String(send('sessions.open', []))
      for (const sequence of [1, 2, 3, 4]) {
        send('records.add', ['s', 'n', { by: 1 }], { number: { session, sequence, lowest: 1 } })
      }
    },
  ],
}

it.each(Object.entries(kinds))('the estimate follows the heap for %s', (_, [count, write]) => {
  const machine = clusterMachine()
  let index = 0
  const send: Send = (call, values, more) => {
    const stamp = { term: 0, nowMs: 3_000_000_000 + Math.floor(index / 100) }
    const command = encodeCommand({ call, in: 'shop', with: values, stamp, ...more })
    return unwrapReply(decodeReply(machine.apply(++index, command)))
  }
  const empty = heapBytes()
  for (let n = 0; n < count; n += 1) write(send, n)
  const written = heapBytes()
  const copy = clusterMachine()
  copy.restore([...machine.snapshot()])
  const restored = heapBytes()
  retained.push(machine, copy)
  expect(copy.sizeBytes()).toBe(machine.sizeBytes())
  for (const realBytes of [written - empty, restored - written]) {
    expect(realBytes / machine.sizeBytes()).toBeGreaterThan(0.5)
    expect(realBytes / machine.sizeBytes()).toBeLessThan(1.15)
  }
})
