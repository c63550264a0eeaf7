/**
 * The types of what queues, topics, outboxes and webhooks take and deliver. It is compiled, and never run.
 */
import { z } from 'zod'
import {
  type Handler,
  outbox,
  type Queue,
  queue,
  type Topic,
  topic,
  webhook,
} from '../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { SyncTransaction } from '../../../src/core/ports/transaction.ts'
import { lossless } from '../../../src/core/values/codecs/lossless.ts'

declare const node: HoldfastNode
declare const tx: SyncTransaction
const options = { concurrency: 1 }

interface Order {
  readonly id: string
  readonly items: { sku: string; count?: number }[]
}
interface Reminder {
  at: Date
}

const parsed = z.object({ at: z.iso.datetime().transform((text) => new Date(text)) })
const reminders = queue(node, 'reminders', { schema: parsed })
void reminders.send({ at: '2030-01-01T00:00:00Z' })
// @ts-expect-error the schema takes a string
void reminders.send({ at: new Date() })
reminders.consume(({ at }) => void at.getTime(), options)
outbox(node, 'mail').send(tx, reminders, { at: '2030-01-01T00:00:00Z' })

const news = topic(node, 'news', { schema: parsed })
void news.sendAll([{ payload: { at: '2030-01-01T00:00:00Z' } }])
news.group('mail').consume(({ at }) => void at.getTime(), options)
void webhook(node, 'due', { schema: parsed, secrets: [] }).send({ at: '' }, { to: '', id: '' })

const dated = queue<Reminder>(node, 'json')
void dated.send({ at: new Date() })
dated.consume(({ at }) => void at.getTime(), options)
topic<Reminder>(node, 'json')
  .group('mail')
  .consume(({ at }) => void at.getTime(), options)
queue<Reminder>(node, 'kept', { codec: lossless }).consume(({ at }) => void at.getTime(), options)

// As in 0.2.
export const explicit: Queue<Reminder> = queue<Reminder>(node, 'explicit', { schema: parsed })
export const plain: Queue<Order> = queue<Order>(node, 'orders')
export const inferred: Topic<Order> = topic(node, 'orders')
export const withDefault: Queue<{ count: number }> = queue(node, 'counts', {
  schema: z.object({ count: z.number().default(1) }),
})
queue(node, 'old', { version: 2, upgrade: { 1: (old) => Number(old) } }).consume(
  (count) => void count.toFixed(),
  options,
)

export function wrapper<Payload>(name: string, handler: Handler<Payload>): Queue<Payload> {
  const made = queue<Payload>(node, name)
  made.consume(handler, options)
  return made
}

export function enveloped<Data extends object>(name: string): Topic<{ data: Data }> {
  return topic<{ data: Data }>(node, name)
}
