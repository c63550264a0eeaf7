/**
 * Wakes idle consumers of queues in Postgres with `NOTIFY`.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { PostgresConnection } from '../client.ts'
import { createWakeUpGuard } from '../connection/notification-sender.ts'
import type { GetHorizon } from '../positions/scan-positions.ts'
import { createSharedStatement, type QueueRequest } from './shared-statement.ts'
import { skippingWakeStatements, type WakeStatements, wakeStatements } from './statements.ts'

export interface WakeUps {
  listen(consumer: string, onWake: () => void): Promise<string>
  forget(consumer: string): void
  countConsumers(): number
  wake(queueId: number): void
  /** Once the result has settled, a consumer wakes even if this process stops. */
  ensureWake(queueId: number): Promise<void> | undefined
  end(): void
}

/** All consumers of this store share one channel. Wake-ups that are requested while one is in flight are merged into the next. */
export function createWakeUps(
  connection: PostgresConnection,
  runtime: Runtime,
  channel: string,
  getHorizon: GetHorizon,
): WakeUps {
  const statements = (): WakeStatements => (getHorizon() ? skippingWakeStatements : wakeStatements)
  const callbacks = new Map<string, () => void>()
  const waking = new Map<number, 'once' | 'again'>()
  let listening: Promise<() => void> | undefined
  const send = createSharedStatement<QueueRequest, unknown>({
    timers: runtime.timers,
    sendAlone: ({ queue }) => connection.query(statements().alone, [queue.id]),
    async sendShared(batch) {
      await connection.query(statements().shared, [batch.map(({ queue }) => queue.id)])
      return batch.map(() => true)
    },
  })

  const guard = createWakeUpGuard<number>(runtime, (ids) =>
    connection.query(statements().pollRequest, [ids]),
  )

  async function wake(queueId: number): Promise<void> {
    if (waking.has(queueId)) {
      waking.set(queueId, 'again')
      return
    }
    do {
      waking.set(queueId, 'once')
      // A lost wake-up only causes a delay, because idle consumers also poll.
      await send({ queue: { id: queueId } }).catch(() => {})
    } while (waking.get(queueId) === 'again')
    waking.delete(queueId)
  }

  return {
    async listen(consumer, onWake) {
      if (consumer !== '') callbacks.set(consumer, onWake)
      listening ??= connection.listen(channel, {
        message: (consumerId) => callbacks.get(consumerId)?.(),
        missed() {
          for (const wakeOne of callbacks.values()) wakeOne()
        },
      })
      await listening.catch((error: unknown) => {
        listening = undefined
        throw error
      })
      return channel
    },
    forget: (consumer) => void callbacks.delete(consumer),
    countConsumers: () => callbacks.size,
    wake: (queueId) => void wake(queueId),
    ensureWake: (id) =>
      guard.wake([id], {
        atOnce: () => send({ queue: { id } }),
        inBackground: () => void wake(id),
      }),
    end: () =>
      void listening?.then(
        (end) => end(),
        () => {},
      ),
  }
}
