/** One destination that hangs, or that no process defines, does not delay the others. */
import { expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { received, withDatabase } from './fixture.ts'

/** A queue whose sends hang until `thaw`. */
function frozenQueue(node, name) {
  const frozen = queue(node, name)
  const { send } = frozen
  const started = []
  let thaw: () => void
  const thawed = new Promise<void>((resolve) => {
    thaw = resolve
  })
  frozen.send = (payload, options) => {
    started.push(payload)
    return thawed.then(() => send(payload, options))
  }
  return { frozen, started, thaw: () => thaw() }
}

it.each([
  ['with', ''],
  ['without', 'DROP INDEX holdfast_outbox_target'],
])('OB-5: others pass the backlog of a silent queue, %s the index', (_, change) =>
  withDatabase(async ({ node, another, database }) => {
    const pass = (ms: number) => sleep(node.runtime.timers, ms)
    const earlier = another()
    outbox(earlier, 'mail')
    await earlier.start()
    await earlier.stop()
    database.exec(change)
    const calls = []
    const to = {
      addressOf: () => 'points',
      send: async (_, { input }) => calls.push(input) && { status: 'done' },
    }
    const mail = outbox(node, 'mail', { to })
    const { frozen, started, thaw } = frozenQueue(node, 'middle')
    const others = ['first', 'zürich'].map((name) => ({ name, ...received(node, name) }))
    await node.start()
    const numbers = Array.from({ length: 600 }, (_, number) => number)
    database.transact((tx) => {
      for (const number of numbers)
        mail.send(tx, frozen, number, number % 2 === 0 ? { key: 'even' } : {})
    })
    for (let round = 1; round <= 3; round++) {
      database.transact((tx) => {
        for (const { name } of others) mail.send(tx, queue(node, name), round, { key: 'a' })
        mail.send(tx, to, round)
      })
      await pass(100)
      for (const payloads of [calls, ...others.map(({ payloads }) => payloads)])
        expect(payloads).toEqual([1, 2, 3].slice(0, round))
    }
    expect(started.length).toBeLessThanOrEqual(256)
    thaw()
    await pass(10_000)
    expect(started.toSorted((one, other) => one - other)).toEqual(numbers)
    const isEven = (number: number) => number % 2 === 0
    expect(started.filter(isEven)).toEqual(numbers.filter(isEven))
  })(),
)

it(
  'OB-5: a message for an unknown queue delays no other, and leaves once a process defines the queue',
  withDatabase(async ({ node, another, database }) => {
    const pass = (ms: number) => sleep(node.runtime.timers, ms)
    const mail = outbox(node, 'mail')
    const { payloads } = received(node)
    await node.start()
    const other = another()
    database.transact((tx) => outbox(other, 'mail').send(tx, queue(other, 'faxes'), 'stray'))
    for (let count = 1; count <= 40; count++) {
      database.transact((tx) => mail.send(tx, queue(node, 'orders'), count))
      await pass(100)
      expect(payloads).toHaveLength(count)
      await pass(600)
    }
    const faxes = received(other, 'faxes')
    await other.start()
    await pass(40_000)
    await other.stop()
    expect(faxes.payloads).toEqual(['stray'])
  }),
)
