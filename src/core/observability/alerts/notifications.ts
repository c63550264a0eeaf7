/**
 * Passes the notifications of an alert to a webhook's store. That store may be what is down, so they are buffered in memory
 * and retried under the same id.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'

export interface AlertNotification {
  readonly name: string
  readonly process: string
  readonly state: 'raised' | 'cleared'
  /** `null`: there was no reading. */
  readonly value: number | null
  readonly above: number
  /** ISO 8601. Webhooks keep no order: the later notification counts. */
  readonly at: string
}

export interface AlertReceiver {
  /** What `webhook()` of `holdfast/messaging` returns. */
  readonly webhook: {
    send(payload: AlertNotification, options: { to: string; id: string }): Promise<void>
  }
  readonly to: string
}

export interface Notifications {
  add(notification: AlertNotification, id?: string): void
  /** Whether this is the last one that was sent or dropped. */
  hasSent(id: string): boolean
  /** Sends what waits, up to the first failure. Never rejects. */
  flush(): Promise<void>
}

/** Beyond this the oldest is dropped. */
const waitingMax = 100

export function createNotifications(
  { runtime, observer }: HoldfastNode,
  name: string,
  { webhook, to }: AlertReceiver,
): Notifications {
  const waiting = new Map<string, AlertNotification>()
  const sending = trackOutage(
    { runtime, observer },
    {
      task: `webhook of alert "${name}"`,
      fields: { name },
      failedEvent: 'alertNotificationDelayed',
    },
  )
  let lastId: string | undefined
  let flushing: Promise<void> | undefined

  function drop(id: string, error: unknown): void {
    waiting.delete(id)
    lastId = id
    observer.event('alertNotificationDropped', { name, ...errorFields(error) })
  }

  async function sendAll(): Promise<void> {
    for (const [id, notification] of waiting) {
      try {
        await sending.watch(Promise.resolve(webhook.send(notification, { to, id })))
        sending.recovered()
        waiting.delete(id)
        lastId = id
      } catch (error) {
        if (outcomeOf(error) === 'invalid') drop(id, error)
        else return sending.failed(error)
      }
    }
  }

  return {
    hasSent: (id) => id === lastId,
    add(notification, id = `alert-${runtime.random.id('alert')}`) {
      const [oldest = ''] = waiting.keys()
      if (waiting.size >= waitingMax) drop(oldest, `${waitingMax} newer ones wait`)
      waiting.set(id, notification)
    },
    flush() {
      flushing ??= sendAll().finally(() => {
        flushing = undefined
      })
      return flushing
    },
  }
}
