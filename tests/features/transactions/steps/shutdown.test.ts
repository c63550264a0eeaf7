/** Sagas and TCC on a node that is stopping. */
import { expect, it } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { job } from '../../../../src/api/jobs.ts'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import { ClosedError, refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const nothing = () => {}
const pause = (node, ms) => sleep(node.runtime.timers, ms)
const booking = (node, step = {}, options = {}) =>
  tcc(node, 'booking', options).step('seat', {
    try: () => pause(node, 100),
    confirm: nothing,
    cancel: nothing,
    ...step,
  })

function order(node, calls: string[] = [], options = {}) {
  const step = (name) => ({
    run(input) {
      calls.push(`${input} ${name}`)
      return pause(node, 300)
    },
  })
  return saga(node, 'order', options).step('a', step('a')).step('b', step('b')).step('c', step('c'))
}

function observed(another) {
  const events: string[] = []
  return { events, node: another({ observe: [{ event: (name) => void events.push(name) }] }) }
}

/** Each starts `work` as code that a stop waits for. */
const drained = {
  'lock.run': (node, work) => void lock(node, 'report').run('key', work),
  'a handler'(node, work) {
    const report = job(node, 'report')
    report.consume(work)
    return report.begin(1)
  },
}

it(
  'reports the result of a try that returns after the stop',
  withNode(async ({ node: other, another }) => {
    const { node, events } = observed(another)
    await booking(node, { try: () => pause(other, 2_000).then(() => 'seat 3') }).begin(1)
    await node.stop({ drainMs: 100 })
    await pause(other, 3_000)
    expect(events).toContain('lateResultNotStored')
  }),
)

for (const [name, start] of Object.entries(drained)) {
  it(
    `leaves what nobody awaits to other processes while it drains ${name}`,
    withNode(async ({ node, another }) => {
      const calls: string[] = []
      const orders = order(node, calls)
      const bookings = booking(node, { try: () => void calls.push('try') })
      await node.start()
      await start(node, () => pause(node, 20_000))
      await orders.begin('old', { id: 'old' })
      await pause(node, 100)
      const stop = node.stop({ drainMs: 60_000 })
      await orders.begin('new', { id: 'new' })
      await bookings.begin(1, { id: 'new' })
      await orders.begin('awaited', { id: 'awaited' })
      await orders.wait('awaited')
      await stop
      expect(calls.splice(0)).toEqual(['old a', 'awaited a', 'awaited b', 'awaited c'])
      const next = another()
      const [resumed, booked] = [order(next, calls), booking(next)]
      await next.start()
      await Promise.all([resumed.wait('old'), resumed.wait('new'), booked.wait('new')])
      expect(calls.sort()).toEqual(['new a', 'new b', 'new c', 'old b', 'old c'])
      await next.stop()
    }),
  )

  it(
    `finishes what ${name} awaits, in a single process`,
    withNode(async ({ node }) => {
      const orders = order(node, [], { concurrency: 1 })
      const confirm = (_, { attempt }) => attempt > 1 || Promise.reject(new Error('down'))
      const bookings = booking(node, { confirm }, { concurrency: 1 })
      const outer = saga(node, 'outer', {})
        .step('order', { run: () => orders.run('inner') })
        .step('book', { run: () => bookings.run('inner') })
      const ends = []
      await node.start()
      await orders.begin('early', { id: 'early' })
      for (let index = 0; index < 150; index += 1) await orders.begin('backlog')
      await start(node, async () => {
        await pause(node, 1_000)
        ends.push(await orders.wait('early'))
        for (const each of [orders, bookings]) {
          ends.push(...(await Promise.all([1, 2, 3].map((input) => each.run(input)))))
          ends.push(await each.wait((await each.begin(4)).id))
        }
        ends.push(await outer.run(1))
      })
      await pause(node, 100)
      await node.stop({ drainMs: 30_000 })
      expect(ends.map(({ status }) => status)).toEqual(Array(10).fill('committed'))
    }),
  )
}

it(
  'finishes a TCC whose run was called just before the stop',
  withNode(async ({ node }) => {
    const bookings = booking(node)
    await node.start()
    const [end] = await Promise.all([bookings.run(1), node.stop()])
    expect(end.status).toBe('committed')
  }),
)

const once = { attemptsMax: 1 }
const callers = {
  step: (node, run) => saga(node, 'outer', {}).step('pay', { run, ...once }),
  item: (node, run) => saga(node, 'outer', {}).each('pay', { items: () => [1], run, ...once }),
  compensation: (node, compensate) =>
    saga(node, 'outer', {})
      .step('pay', { run: nothing, compensate, ...once })
      .step('ship', { run: () => refuse('no road') }),
  confirm: (node, confirm) =>
    tcc(node, 'outer').step('pay', { try: nothing, confirm, cancel: nothing }),
}

for (const [name, define] of Object.entries(callers)) {
  it(
    `repeats a ${name} that stops have refused a call, and counts no failure`,
    withNode(async ({ node: last, another }) => {
      for (let deploy = 0; deploy < 12; deploy += 1) {
        const { node, events } = observed(another)
        const bookings = booking(node)
        let isCalled = false
        const outer = define(node, async () => {
          isCalled = true
          await pause(node, 500)
          await bookings.run(1).catch((cause) => Promise.reject(new Error('no seat', { cause })))
        })
        await node.start()
        await outer.begin(1, { id: 'x' })
        for (let polls = 0; !isCalled && polls < 600; polls += 1) await pause(node, 100)
        events.length = 0
        await node.stop()
        expect(events.filter((event) => /Failed|Parked|Interrupted/.test(event))).toEqual([
          'decisionInterrupted',
        ])
      }
      const outer = define(last, nothing)
      await last.start()
      expect((await outer.wait('x')).status).toBe(
        name === 'compensation' ? 'rolled-back' : 'committed',
      )
    }),
  )
}

it(
  'counts a closed error as a failure while the node is not stopping',
  withNode(async ({ node }) => {
    const outer = callers.step(node, () => Promise.reject(new ClosedError('the pool was closed')))
    expect((await outer.run(1)).status).toBe('rolled-back')
  }),
)
