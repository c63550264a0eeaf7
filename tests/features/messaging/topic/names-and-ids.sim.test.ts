import { describe, expect, it } from 'vitest'
import { leased, membership } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

const one = { partitions: 1 }
const alone = { concurrency: 1 }

describe('ids of a topic', () => {
  it(
    'a repeat is skipped for ten minutes from the first send, also across a takeover',
    withNode(async ({ node, another }) => {
      const pass = (ms) => sleep(node.runtime.timers, ms)
      const got = []
      async function consume() {
        const own = another()
        topic(own, 'alerts', one)
          .group('mail')
          .consume((minute) => void got.push(minute), alone)
        await own.start()
        await pass(1_000)
        await own.stop()
      }
      let now = 0
      for (const minute of [0, 9, 12, 13, 21, 23]) {
        await pass((minute - now) * 60_000)
        now = minute
        await topic(node, 'alerts', one).send(minute, { id: 'low-stock', throttle: true })
        if (minute === 9 || minute === 12 || minute === 23) await consume()
      }
      expect(got).toEqual([0, 12, 23])
    }),
  )

  it(
    'two keys of one partition can have the same id, also across a takeover',
    withNode(async ({ node, another }) => {
      const got = []
      for (const keys of ['aab', 'bac']) {
        for (const key of keys) await topic(node, 'sales', one).send(key, { key, id: '1' })
        const own = another()
        topic(own, 'sales', one)
          .group('books')
          .consume((key) => void got.push(key), alone)
        await own.start()
        await sleep(node.runtime.timers, 1_000)
        await own.stop()
      }
      expect(got).toEqual(['a', 'b', 'c'])
    }),
  )
})

describe('names with separators', () => {
  it(
    'groups with the same label have their own messages and dead letters',
    withNode(async ({ node }) => {
      const got = []
      let isFixed = false
      const groups = [
        ['orders', 'paid.mail'],
        ['orders.paid', 'mail'],
      ].map(([name, group]) => {
        const made = topic(node, name, one).group(group)
        made.consume((text) => (isFixed ? void got.push(`${name}: ${text}`) : refuse('no')), alone)
        return made
      })
      await node.start()
      for (const name of ['orders', 'orders.paid'])
        await topic(node, name, one).send(name, { id: 'same' })
      await sleep(node.runtime.timers, 2_000)
      // One of them keeps the queue in which 0.2 stored its dead letters.
      expect((await queue(node, 'orders.paid.mail.dead').stats()).dead).toBe(1)
      isFixed = true
      for (const group of groups) expect(await group.redrive('all')).toBe(1)
      await sleep(node.runtime.timers, 2_000)
      expect(got.sort()).toEqual(['orders.paid: orders.paid', 'orders: orders'])
    }),
  )

  it(
    'the queue "mail 2" is consumed beside two consumers of "mail"',
    withNode(async ({ node }) => {
      const got = []
      for (const name of ['mail', 'mail', 'mail 2'])
        queue(node, name).consume(() => void got.push(name), alone)
      await node.start()
      await queue(node, 'mail 2').send(1)
      await sleep(node.runtime.timers, 1_000)
      expect(got).toEqual(['mail 2'])
    }),
  )

  it(
    'members of "web/eu" are no members of "web"',
    withNode(async ({ node }) => {
      const [all, eu] = ['web', 'web/eu'].map((name) =>
        membership(node, name, { detector: leased({ ttlMs: 5_000 }) }),
      )
      await node.start()
      await eu.join({})
      await sleep(node.runtime.timers, 1_000)
      expect([all.current().length, eu.current().length]).toEqual([0, 1])
    }),
  )

  const events = recordedEvents()
  it(
    'settings that have no effect are reported',
    withNode(
      async ({ node, another }) => {
        const old = another()
        await topic(old, 'orders', one).send(1)
        await old.stop()
        const orders = topic(node, 'orders', { partitions: 4 })
        const start = new Date(node.runtime.clock.wallMs() + 60_000)
        expect(() => orders.group('late', { start })).toThrow('lies in the future')
        await node.start()
        expect(events.of('partitionsIgnored')).toMatchObject([{ wanted: 4, partitions: 1 }])
      },
      { observe: events.observe },
    ),
  )
})
