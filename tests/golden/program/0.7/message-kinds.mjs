/** Digests, held keys and the retention of unread messages. See `../store-kinds.mjs` for the form. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { refuse } from 'holdfast'
import { aggregation, count, tumbling } from 'holdfast/compute'
import { outbox, queue, topic } from 'holdfast/messaging'
import { secrets, text } from '../0.3/shared.mjs'
import { recordingBranch } from '../0.5/shared.mjs'
import { all, until, yearMs } from '../waiting.mjs'
import { codeOf, receive, within } from './shared.mjs'

const hourMs = 3_600_000
const weekMs = 7 * 24 * hourMs
const retained = { partitions: 1, retainMs: 10 * yearMs }
const consumedByWriter = { needs: ['logs'], isWrittenFirst: true }
/** Their brokers apply the retention. */
const withoutHolders = ['kafka', 'nats']

/**
 * A topic that keeps read messages for a second.
 * @returns also `findBehind`, which sends until a sweep has spared expired messages, and returns the group that holds them.
 */
function briefTopic({ newNode }, namespace) {
  let behind
  function event(name, fields) {
    if (name === 'groupBehind') behind ??= fields.group
  }
  const node = newNode({ namespace, observe: [{ event }] })
  const clicks = topic(node, 'clicks', { partitions: 1, retainMs: 1_000 })
  async function findBehind(payload) {
    while (behind === undefined) await clicks.send(payload).then(() => sleep(500))
    return behind
  }
  return { node, clicks, findBehind }
}

const ids = {
  // A queue remembers ids for at most a week of its engine's clock, so an older dump of a server only shows its messages.
  'digests of plain and encrypted messages': {
    needs: ['queues'],
    isLeftByMove: true,
    expected: Array(2).fill([{ cents: 5, text }, 'first']),
    define({ node, newNode, url }, facts) {
      const queues = [node, newNode({ namespace: 'digests', secrets })].map((owner) =>
        queue(owner, 'digested', { retainMs: weekMs }),
      )
      async function readBack(orders) {
        const send = (id, payload) => codeOf(orders.send(payload, { id }))
        if (url === undefined || Date.now() < facts.sentAtMs + weekMs - hourMs) {
          assert.equal(await send('compared', { cents: 6, text }), 'id-reused')
          assert.equal(await send('compared', { text, cents: 5 }), 'accepted')
          assert.equal(await send('throttled', 'second'), 'accepted')
        }
        return receive(orders, 2)
      }
      return {
        async write() {
          const sentAtMs = Date.now()
          for (const orders of queues) {
            await orders.send({ cents: 5, text }, { id: 'compared' })
            await orders.send('first', { id: 'throttled', throttle: true })
          }
          return { sentAtMs }
        },
        read: () => Promise.all(queues.map(readBack)),
      }
    },
  },
  // The writer sends the repeats too, because ids are compared for ten minutes of the server's clock.
  'handled, throttled and discarded ids of a group': {
    ...consumedByWriter,
    expected: ['other payload', 'discarded', 'last'],
    define({ node }) {
      const payments = topic(node, 'repeated', retained)
      const group = payments.group('billing')
      async function sendRound(throttled) {
        await payments.send('handled', { id: 'a' })
        await payments.send(throttled, { id: 'b', throttle: true })
      }
      return {
        async write() {
          const consumer = group.consume((payload) =>
            payload === 'discarded' ? refuse('unreadable') : undefined,
          )
          await sendRound('first')
          // A group stores its handled ids only if their messages fill more than a page.
          for (let part = 0; part < 4; part++) await payments.send('p'.repeat(100_000))
          await payments.send('discarded', { id: 'c', key: 'ann' })
          await until(async () => (await group.stats()).dead === 1)
          await consumer.stop()
          await group.discard(['c'])
          await sendRound('second')
          await payments.send('other payload', { id: 'a' })
          await payments.send('discarded', { id: 'c', key: 'ann' })
          await payments.send('last')
        },
        read: () => receive(group, 3),
      }
    },
  },
}

const order = {
  // `ann 3` is sent to the log after the writer's exit, so only the stored key keeps it behind the others.
  'keys of a topic behind a dead letter': {
    ...consumedByWriter,
    expected: { beforeRedrive: ['bob 1'], received: ['bob 1', 'ann 1', 'ann 2', 'ann 3'] },
    define({ node }) {
      const orders = topic(node, 'parking', retained)
      const [group, received] = [orders.group('shipping'), []]
      const send = (key, number) => orders.send(`${key} ${number}`, { key, id: `${key}-${number}` })
      return {
        async write() {
          const consumer = group.consume((line) =>
            line === 'ann 1' ? refuse('no such address') : void received.push(line),
          )
          for (const number of [1, 2]) await send('ann', number)
          await send('eve', 1)
          await until(async () => received.length > 0 && (await group.stats()).dead > 0)
          await consumer.stop()
        },
        async read() {
          group.consume((line) => void received.push(line))
          await send('ann', 3)
          await send('bob', 1)
          await until(() => received.includes('bob 1'))
          const beforeRedrive = [...received]
          await group.redrive(['ann-1'])
          await until(() => received.length >= 4)
          return { beforeRedrive, received }
        },
      }
    },
  },
  'keys of a topic whose message is being retried': {
    ...consumedByWriter,
    expected: { isRetry: true, received: ['ann 1', 'ann 2', 'ann 3'] },
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'retrying', ...(mode === 'write' && { observe: [] }) })
      const orders = topic(node, 'orders', retained)
      const [received, attempts] = [[], []]
      const send = (key, number) => orders.send(`${key} ${number}`, { key })
      function handle(line, { attempt }) {
        if (line === 'ann 1') attempts.push(attempt)
        if (line === 'ann 1' && mode === 'write') throw new Error('the carrier is down')
        received.push(line)
      }
      const backoff = { baseMs: 1_000, capMs: 1_000 }
      const consume = () =>
        orders.group('shipping').consume(handle, { backoff, attemptsMax: 1_000 })
      return {
        async write() {
          const consumer = consume()
          for (const number of [1, 2]) await send('ann', number)
          await send('eve', 1)
          await until(() => received.length > 0 && attempts.length > 1)
          await consumer.stop()
        },
        async read() {
          await send('ann', 3)
          consume()
          await until(() => received.length >= 3)
          return { isRetry: attempts[0] > 2, received }
        },
      }
    },
  },
  // The time of the next attempt is on the node's clock, so the age of a dump does not count.
  'the backoff of a partition': {
    ...consumedByWriter,
    expected: { waiting: 1, attempts: [] },
    define({ newNode, mode }) {
      let hasFailed = false
      const observe = [{ event: (_, fields) => (hasFailed ||= fields?.error !== undefined) }]
      const node = newNode({ namespace: 'backing-off', ...(mode === 'write' && { observe }) })
      const orders = topic(node, 'orders', retained)
      const [group, attempts] = [orders.group('shipping'), []]
      function handle(_, { attempt }) {
        attempts.push(attempt)
        if (mode === 'write') throw new Error('the carrier is down')
      }
      const consume = () => group.consume(handle, { backoff: { baseMs: hourMs, capMs: hourMs } })
      return {
        async write() {
          const consumer = consume()
          await orders.send('without a key')
          await until(() => attempts.length > 0 && hasFailed)
          await consumer.stop()
        },
        async read() {
          consume()
          // No event says that the new owner has begun to wait.
          await sleep(3_000)
          return { waiting: (await group.stats()).waiting, attempts }
        },
      }
    },
  },
  'keys of an outbox behind a dead letter': {
    needs: ['database'],
    expected: { beforeRedrive: ['bob 1'], sent: ['bob 1', 'ann 1', 'ann 2', 'ann 3'] },
    define({ newNode, own, mode }) {
      const { remote, requests } = recordingBranch(() =>
        mode === 'write' ? new Response('', { status: 409 }) : undefined,
      )
      const node = newNode({ namespace: 'held-rewards' })
      const rewards = outbox(node, 'rewards', { to: remote })
      const send = (key, number) =>
        within(own, (tx) => rewards.send(tx, remote, { line: `${key} ${number}` }, { key }))
      const areDead = async (length) => (await all(rewards.deadLetters())).length === length
      const sent = () => requests.map(({ body }) => body.line)
      return {
        async write() {
          for (const number of [1, 2]) await send('ann', number)
          await until(() => areDead(2))
          await node.stop()
        },
        async read() {
          await send('ann', 3)
          await send('bob', 1)
          await until(async () => sent().includes('bob 1') && (await areDead(3)))
          const beforeRedrive = sent()
          await rewards.redrive('all')
          await until(() => requests.length >= 4)
          return { beforeRedrive, sent: sent() }
        },
      }
    },
  },
}

// The reader joins its group only after a sweep, so the writer's registration must have kept the messages.
const retention = {
  'groups that keep their unread messages': {
    ...consumedByWriter,
    not: withoutHolders,
    expected: { behind: 'clicks.billing', first: 'unread' },
    define(context) {
      const { clicks, findBehind } = briefTopic(context, 'unread')
      const group = clicks.group('billing')
      return {
        async write() {
          const received = []
          const consumer = group.consume((click) => void received.push(click))
          // Until the group is registered, a message can expire.
          while (received.length === 0) await clicks.send('read').then(() => sleep(500))
          await until(async () => (await group.stats()).waiting === 0)
          await consumer.stop()
          await clicks.send('unread')
        },
        read: async () => ({
          behind: await findBehind('later'),
          first: (await receive(group, 1))[0],
        }),
      }
    },
  },
  'aggregations that keep their uncounted events': {
    needs: ['logs', 'records', 'leases'],
    isWrittenFirst: true,
    not: withoutHolders,
    expected: { behind: 'clicks.aggregation/visits', count: 2 },
    define(context) {
      const { node, clicks, findBehind } = briefTopic(context, 'uncounted')
      const [startMs, counts] = [Date.UTC(2026, 0, 1), new Map()]
      async function startCounting() {
        const counting = context.newNode({ namespace: 'uncounted' })
        const visits = aggregation(counting, 'visits', {
          from: topic(counting, 'clicks'),
          at: (atMs) => atMs,
          value: () => 1,
          window: tumbling({ sizeMs: 1_000 }),
          summary: count(),
          lateMaxMs: 0,
          quietMs: Number.POSITIVE_INFINITY,
          ttlMs: 5_000,
        })
        visits
          .group(context.mode, { start: 'newest' })
          .consume(({ end, value }) => void counts.set(new Date(end).getTime(), value))
        await counting.start()
        return counting
      }
      return {
        async write() {
          const counting = await startCounting()
          const logs = await node.port('logs')
          const isCounted = async () =>
            counts.size > 0 && (await logs.stats('clicks', 'aggregation/visits')).waiting === 0
          for (let atMs = startMs - hourMs; counts.size === 0; atMs += 1_000)
            await clicks.send(atMs).then(() => sleep(500))
          await until(isCounted)
          await counting.stop()
          for (const atMs of [startMs, startMs + 1]) await clicks.send(atMs)
        },
        async read() {
          const behind = await findBehind(startMs + 5_000)
          await startCounting()
          await until(() => counts.has(startMs + 1_000))
          return { behind, count: counts.get(startMs + 1_000) }
        },
      }
    },
  },
}

export const kinds = { ...ids, ...order, ...retention }
