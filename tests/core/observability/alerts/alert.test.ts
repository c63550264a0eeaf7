import { describe, expect, it } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { type AlertOptions, alert } from '../../../../src/core/observability/alerts/alert.ts'
import { burnRate, eventCount } from '../../../../src/core/observability/alerts/windows.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../src/features/messaging/webhook/webhook.ts'
import { getRefusalReporter } from '../../../../src/features/services/access/refusals.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** Starts an alert above 100 that reads once a second. @returns its changes, each with its second. */
async function changesOf(
  node: HoldfastNode,
  options: Partial<AlertOptions> & Pick<AlertOptions, 'when'>,
): Promise<readonly string[]> {
  const { monotonicMs } = node.runtime.clock
  const startMs = monotonicMs()
  const changes: string[] = []
  for (const event of ['alertRaised', 'alertCleared'] as const) {
    node.on(event, ({ value }) => {
      changes.push(`${Math.round((monotonicMs() - startMs) / 1_000)} s ${event} ${value}`)
    })
  }
  alert(node, 'wait', { above: 100, forMs: 1_500, everyMs: 1_000, ...options })
  await node.start()
  return changes
}

describe('alert', () => {
  it.each([
    ['ignores spikes and the threshold itself', [500, 500, 100, 500, 500], []],
    [
      'is raised once by a value that hovers',
      [101, 101, 102, 95, 95, 95, 101, 101, 101, 90, 90, 91, 90, 90, 90],
      ['2 s alertRaised 102', '14 s alertCleared 90'],
    ],
    [
      'ME-4: is raised by missing readings, and never cleared by them',
      [NaN, NaN, NaN, 0, NaN, NaN, NaN],
      ['2 s alertRaised NaN', '9 s alertCleared 0'],
    ],
  ])('%s', (_, values, expected) =>
    withNode(async ({ node }) => {
      const left = [...values]
      const changes = await changesOf(node, { when: () => left.shift() ?? 0 })
      await sleep(node.runtime.timers, 20_000)
      expect(changes).toEqual(expected)
    })(),
  )

  it(
    'ME-4: is raised by readings that hang, and does not pile them up',
    withNode(async ({ node }) => {
      let calls = 0
      const changes = await changesOf(node, { when: () => new Promise(() => calls++) })
      await sleep(node.runtime.timers, 150_000)
      expect([changes, calls]).toEqual([['21 s alertRaised NaN'], 10])
    }),
  )

  it(
    'notifies a webhook once of each change, also after an outage and a lost answer',
    withNode(async ({ node, world }) => {
      const got: { state: string }[] = []
      world.receives('93.184.215.14:443', ({ body = '' }) => {
        got.push(JSON.parse(body).data)
        return { status: 204 }
      })
      const pager = webhook(node, 'alerts', { secrets: [`whsec_${'A'.repeat(32)}`] })
      let sends = 0
      const send: typeof pager.send = async (payload, options) => {
        if (++sends < 5) throw new UnavailableError('the store is down')
        await pager.send(payload, options)
        if (sends === 5) throw new OutcomeUnknownError('the answer was lost')
      }
      const values = [101]
      const notify = { webhook: { send }, to: 'https://93.184.215.14/page' }
      await changesOf(node, { when: () => values.shift() ?? 0, forMs: 0, notify })
      await sleep(node.runtime.timers, 10_000)
      expect(got).toMatchObject([
        { name: 'wait', state: 'raised', value: 101, above: 100 },
        { name: 'wait', state: 'cleared', value: 0 },
      ])
    }),
  )

  it(
    'is raised by ten refusals in a minute, not by nine',
    withNode(async ({ node }) => {
      const when = eventCount(node, 'callerRefused', { windowMs: 60_000 })
      const changes = await changesOf(node, { when, above: 9, forMs: 0 })
      for (const count of [9, 10]) {
        for (let index = 0; index < count; index++) {
          getRefusalReporter(node)({ service: 'payment', procedure: 'pay', caller: 'eve' })
        }
        await sleep(node.runtime.timers, 65_000)
      }
      expect(changes.join()).toMatch(/^6\d s alertRaised 10,12\d s alertCleared 0$/)
    }),
  )

  it(
    'ME-4: the burn rate needs both windows, and survives a restart of its counters',
    withNode(async ({ node }) => {
      let counts = { total: 0, failed: 0 }
      const rate = burnRate(node, { read: () => counts, failureShareMax: 0.01, windowMs: 60_000 })
      const rateAt = async (total: number, failed: number): Promise<number> => {
        await sleep(node.runtime.timers, 10_000)
        counts = { total, failed }
        return rate()
      }
      expect(await rateAt(1_000, 500)).toBe(0)
      expect(await rateAt(1_900, 500)).toBe(0)
      expect(await rateAt(2_000, 600)).toBeCloseTo(10)
      expect(await rateAt(1_000, 500)).toBeCloseTo(30)
      expect(await rateAt(1_100, 500)).toBe(0)
    }),
  )
})

it(
  'eventCount counts events that go only to observers, counts the others once, and refuses a misspelt name',
  withNode(async ({ node }) => {
    const window = { windowMs: 60_000 }
    const counts = ['copyExited', 'leaseLost'].map((event) => eventCount(node, event, window))
    for (const event of ['copyExited', 'copyExited', 'leaseLost']) node.observer.event(event)
    node.emit('leaseLost', { name: 'a', key: 'b', reason: 'c' })
    expect(counts.map((count) => count())).toEqual([2, 1])
    expect(() => eventCount(node, 'copyExitd', window)).toThrow('"copyExited"')
    expect(eventCount(node, 'payFailed', window)()).toBe(0)
  }),
)
