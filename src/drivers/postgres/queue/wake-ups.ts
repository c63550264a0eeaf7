/**
 * Wakes idle consumers of queues in Postgres with `NOTIFY`.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import type { PostgresConnection } from '../client.ts'
import { wakeUpGuard } from '../connection/wake-up-guard.ts'
import type { WatchHorizon } from '../positions/horizon.ts'
import { type QueueRequest, sharedStatement } from './shared-statement.ts'
import { skippingWakeStatements, type WakeStatements, wakeStatements } from './statements.ts'

export interface WakeUps {
  listen(consumer: string, woken: () => void): Promise<string>
  forget(consumer: string): void
  countConsumers(): number
  wake(queueId: number): void
  /** Once the result has settled, a consumer wakes even if this process stops. */
  ensureWake(queueId: number): Promise<void> | undefined
  end(): void
}

/** All consumers of this store share one channel. Wake-ups that are requested while one is in flight are merged into the next. */
export function wakeUps(
  connection: PostgresConnection,
  runtime: Runtime,
  channel: string,
  watch: WatchHorizon | undefined,
): WakeUps {
  const statements = (): WakeStatements => (watch?.() ? skippingWakeStatements : wakeStatements)
  const sleepers = new Map<string, () => void>()
  const waking = new Map<number, 'once' | 'again'>()
  let listening: Promise<() => void> | undefined
  const send = sharedStatement<QueueRequest, unknown>({
    timers: runtime.timers,
    sendAlone: ({ queue }) => connection.query(statements().alone, [queue.id]),
    async sendShared(all) {
      await connection.query(statements().shared, [all.map(({ queue }) => queue.id)])
      return all.map(() => true)
    },
  })

  const guard = wakeUpGuard<number>(runtime, (ids) =>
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
    async listen(consumer, woken) {
      if (consumer !== '') sleepers.set(consumer, woken)
      listening ??= connection.listen(channel, {
        message: (sleeper) => sleepers.get(sleeper)?.(),
        missed() {
          for (const wakeOne of sleepers.values()) wakeOne()
        },
      })
      await listening.catch((error: unknown) => {
        listening = undefined
        throw error
      })
      return channel
    },
    forget: (consumer) => void sleepers.delete(consumer),
    countConsumers: () => sleepers.size,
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
