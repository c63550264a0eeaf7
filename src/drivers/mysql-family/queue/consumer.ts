/**
 * The statements of one queue consumer. While idle, it polls, and publishers in the same process wake it.
 */
import { alignedDelayMs } from '../../../core/primitives/calls/shared-polls.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlConsumerEngine, SqlQueue, TakenRow } from '../../shared/sql-queue/engine.ts'
import type { MysqlConnection } from '../client.ts'
import type { IdleConsumers } from './idle-consumers.ts'
import { idleTtlMs } from './statements.ts'

export interface MysqlConsumerOptions {
  readonly connection: MysqlConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly idle: IdleConsumers
  find(): Promise<SqlQueue>
  /** Calls back when this process has made a message ready. @returns a function that unsubscribes. */
  listen(queue: string, onWake: () => void): () => void
}

type MessageRow = Omit<TakenRow, 'key'> & { readonly lane: string | null }

/** The poll interval of an idle consumer grows from the first value to the second. */
const pollMs = { first: 10, max: 250 } as const

export function mysqlConsumer(options: MysqlConsumerOptions): SqlConsumerEngine {
  const { connection, runtime, ttlMs, find, listen, idle } = options
  const woken = notifier(runtime.timers)
  let isWoken = false
  /** The last wait ended without finding work, and no exchange has followed. */
  let isQuiet = false
  let firstPollMs: number = pollMs.first
  let stopListening: (() => void) | undefined

  return {
    async begin({ id, name }) {
      stopListening ??= listen(name, () => {
        isWoken = true
        woken.notify()
      })
      // After a failover, `auto_increment` can repeat the id of a running consumer. A negative id does not move it.
      const consumerId = String(
        -1 - Number.parseInt(runtime.random.id('consumer').slice(0, 13), 16),
      )
      await connection.urgent.call('holdfast_queue_begin', [
        id,
        name,
        consumerId,
        Math.max(ttlMs, idleTtlMs),
      ])
      return consumerId
    },
    async exchange({ id }, { consumer, take, left, done, others, known }) {
      const needsOnlyHeartbeat = isQuiet && left === 0 && done.length === 0 && others === null
      isQuiet = false
      if (needsOnlyHeartbeat && (await idle.heartbeat(consumer)))
        return { rows: [], hasMore: false }
      firstPollMs = pollMs.first
      const values = [id, consumer, ttlMs, take, left, `[${done}]`, others, known && `[${known}]`]
      const [[state] = [], rows = []] = await connection.sized(
        [`queue ${id}`],
        (bytes) => connection.urgent.call('holdfast_queue_exchange', [...values, bytes]),
        done.length + (others === null ? 0 : JSON.parse(others).length),
      )
      const { alive, more } = state as { readonly alive: number; readonly more: number }
      if (Number(alive) !== 1) return undefined
      return {
        rows: (rows as readonly MessageRow[]).map((row) => Object.assign(row, { key: row.lane })),
        // If more messages are ready but none was returned, the queue is paused.
        hasMore: (Number(more) === 1 && (take === 0 || rows.length > 0)) || others !== null,
      }
    },
    async waitForWork(maxMs, signal) {
      const { clock } = runtime
      const { id } = await find()
      // The wait ends at a multiple of `maxMs`, so that the heartbeats of all idle consumers are due after the same poll.
      const endMs = (Math.floor(clock.monotonicMs() / maxMs) + 1) * maxMs
      let hasWork = false
      for (let delayMs = firstPollMs; !hasWork && clock.monotonicMs() < endMs; delayMs *= 1.5) {
        const timeoutMs = alignedDelayMs(clock.monotonicMs(), Math.min(pollMs.max, maxMs, delayMs))
        woken.clear()
        if (!isWoken) await woken.wait({ timeoutMs, signal, background: true })
        hasWork = isWoken || signal.aborted || (await idle.poll(id))
        firstPollMs = hasWork ? pollMs.first : Math.min(pollMs.max, delayMs)
      }
      isQuiet = !hasWork && !isWoken
      isWoken = false
    },
    leave: (consumer) => connection.call('holdfast_queue_leave', [consumer]),
    close: () => stopListening?.(),
  }
}
