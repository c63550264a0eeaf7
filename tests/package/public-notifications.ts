/**
 * The table of transactional messages and webhooks, for `public-api.ts`.
 */
import { queue, transactionalMessage, verifyWebhook, webhook } from '../../src/api/messaging.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, text } from './places.ts'
import { letters, type Made, name, row, work } from './public-api.ts'

const secrets = [`whsec_${'A'.repeat(32)}`]
const undone = new Error('undone')

export function ofNotifications(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const parcels = queue(node, 'parcels')
  const shipped = webhook(node, 'shipped', { secrets })
  const paid = transactionalMessage(node, 'paid', { to: parcels })
  /** Its work always rolls back: there is no transaction here. */
  const sendAndUndo = (payload: unknown, given: unknown, how: never): Promise<void> => {
    const undoing = (): never => {
      throw undone
    }
    const sent = paid.send(payload, typeof given === 'function' ? undoing : (given as never), how)
    return sent.catch((error: unknown) => {
      if (error !== undone) throw error
    })
  }
  const redriven = { good: 'all', legal: ['a list'] }
  const calls = {
    webhook: row(webhook, () => [
      only(node),
      name(),
      options({
        secrets: only(secrets),
        allow: optional(only(['10.0.0.5:8080'])),
        timeoutMs: optional(only(5_000)),
        schema: optional(only(undefined)),
        version: optional(only(1)),
      }),
    ]),
    'webhook().send': row(shipped.send, () => [
      any('a'),
      options({ to: only('https://partner.example/'), id: text() }),
    ]),
    'webhook().find': row(shipped.find, () => [text()]),
    'webhook().deadLetters': row(shipped.deadLetters, () => [letters]),
    'webhook().redrive': row(shipped.redrive, () => [redriven]),
    verifyWebhook: row(verifyWebhook, () => [only({}), options({ secrets: only(secrets) })]),
    transactionalMessage: row(transactionalMessage, () => [
      only(node),
      name(),
      options({ to: only(parcels), timeoutMs: optional(only(5_000)) }),
    ]),
    'transactionalMessage().send': row(sendAndUndo, () => [
      any('a'),
      only(work),
      options({ id: text(), key: optional(text()), delayMs: optional(only(0)) }),
    ]),
    'transactionalMessage().resolve': row(paid.resolve, () => [text(), only('rollback')]),
    'transactionalMessage().deadLetters': row(paid.deadLetters, () => [letters]),
    'transactionalMessage().redrive': row(paid.redrive, () => [redriven]),
  }
  return { calls, objects: { 'webhook()': shipped, 'transactionalMessage()': paid } }
}
