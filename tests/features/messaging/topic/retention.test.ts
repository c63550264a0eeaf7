import { describe, expect, it } from 'vitest'
import { aggregation, sum, tumbling } from '../../../../src/api/compute.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

const dayMs = 86_400_000

/** Runs a group for a second. @returns what it has handled. */
async function runGroup(node, name, options = {}) {
  const got = []
  topic(node, 'payments')
    .group(name, options)
    .consume((payload) => void got.push(payload))
  await node.start()
  await sleep(node.runtime.timers, 1_000)
  await node.stop()
  return got.sort()
}

/** Sends from a new process after each pause, which applies the retention. */
async function sendAfter(node, another, pausesMs) {
  for (const [index, pauseMs] of pausesMs.entries()) {
    await sleep(node.runtime.timers, pauseMs)
    const sender = another()
    await topic(sender, 'payments').send(index)
    await sleep(node.runtime.timers, 1_000)
    await sender.stop()
  }
}

describe('the retention of a topic', () => {
  const events = recordedEvents()
  it(
    'waits for a group that is down, warns of it, and ends when the group is deleted',
    withNode(
      async ({ node, another }) => {
        await runGroup(another(), 'billing')
        await runGroup(another(), 'retired')
        await sendAfter(node, another, [0, 2 * 3_600_000])
        expect(events.of('groupBehind')).not.toEqual([])
        await sendAfter(node, another, [8 * dayMs])
        expect(await runGroup(another(), 'billing')).toEqual([0, 0, 1])
        await topic(node, 'payments').deleteGroup('retired')
        await sendAfter(node, another, [0])
        expect(await runGroup(another(), 'new')).toEqual([0, 0])
      },
      { observe: events.observe },
    ),
  )

  it(
    'waits for an aggregation that is down, until it has counted the events or its group is deleted',
    withNode(async ({ node, another }) => {
      async function runAggregation() {
        const worker = another()
        aggregation(worker, 'revenue', {
          from: topic(worker, 'payments'),
          at: () => 0,
          value: () => 1,
          summary: sum(),
          window: tumbling({ sizeMs: 365 * dayMs }),
          lateMaxMs: 0,
        })
        await worker.start()
        await sleep(node.runtime.timers, 1_000)
        await worker.stop()
      }
      await runAggregation()
      await sendAfter(node, another, [0, 8 * dayMs])
      expect(await runGroup(another(), 'first', { keepUnread: false })).toEqual([0, 1])
      await runAggregation()
      await sendAfter(node, another, [0])
      expect(await runGroup(another(), 'second', { keepUnread: false })).toEqual([0, 1])
      await topic(node, 'payments').deleteGroup('aggregation/revenue')
      await sendAfter(node, another, [8 * dayMs])
      expect(await runGroup(another(), 'third')).toEqual([0])
    }),
  )

  it(
    'does not wait for a group without keepUnread, nor for what precedes the start of a group',
    withNode(async ({ node, another }) => {
      await runGroup(another(), 'feed', { keepUnread: false })
      await sendAfter(node, another, [0, 0])
      await runGroup(another(), 'late', { start: new Date(node.runtime.clock.wallMs()) })
      await sendAfter(node, another, [8 * dayMs])
      expect(await runGroup(another(), 'new')).toEqual([0])
    }),
  )

  it(
    'a group with a consumer cannot be deleted',
    withNode(async ({ node }) => {
      const payments = topic(node, 'payments')
      payments.group('billing').consume(() => {})
      await node.start()
      await sleep(node.runtime.timers, 1_000)
      await expect(payments.deleteGroup('billing')).rejects.toThrow('stop them first')
      await payments.deleteGroup('unknown')
    }),
  )
})
