/**
 * A deferred notification stands in for later ones, in case the sender exits before it sends them. A listener turns `~poll
 * PAYLOAD` into a few repeats of the payload, and `~after ID PAYLOAD` into one delivery when that transaction has ended.
 */
import type { Timer, Timers } from '../../../core/runtime/clock.ts'

export const pollPrefix = '~poll '
export const afterTransaction = (id: string, payload: string): string => `~after ${id} ${payload}`

export type Query = (text: string, values: [readonly string[]]) => Promise<readonly unknown[]>

export interface TransactionWatcher {
  watch(id: string, payload: string): void
  /** @returns the payloads of the transactions that were not seen to end. */
  close(): readonly string[]
}

export interface TransactionWatcherOptions {
  readonly timers: Timers
  readonly query: Query
  /** The first pause, which doubles up to 200 ms. */
  readonly pauseMs: number
  /** Also called if the poll fails. */
  onEnded(payloads: Iterable<string>): void
  /** Called after each poll that finds the transaction open. `polls` counts them. */
  onOpen?(id: string, payloads: Iterable<string>, polls: number): void
}

const ENDED = `
  select id::text from unnest($1::text::bigint[]) as id where txid_visible_in_snapshot(id, txid_current_snapshot())`
const pauseMaxMs = 200

/** Polls for the end of other sessions' transactions. A prepared one ends with `COMMIT PREPARED`. */
export function createTransactionWatcher(options: TransactionWatcherOptions): TransactionWatcher {
  /** By transaction id. */
  const open = new Map<string, { readonly payloads: Set<string>; polls: number }>()
  let next: { readonly timer: Timer; readonly pauseMs: number } | undefined
  let isPolling = false
  /** A transaction was added during the poll, so the pause starts again from the shortest. */
  let hasNew = false
  let isClosed = false

  /** Schedules a poll, unless an earlier one is scheduled. A poll in flight schedules the next one itself. */
  function pollIn(pauseMs: number): void {
    if (isClosed || isPolling || (next !== undefined && next.pauseMs <= pauseMs)) return
    next?.timer.cancel()
    const timer = options.timers.schedule(pauseMs, () => void poll(pauseMs), { background: true })
    next = { timer, pauseMs }
  }

  async function poll(pausedMs: number): Promise<void> {
    next = undefined
    isPolling = true
    hasNew = false
    const watched = [...open]
    const ids = watched.map(([id]) => id)
    const ended = await options.query(ENDED, [ids]).then(
      (rows) => new Set(rows.map((row) => (row as { id: string }).id)),
      () => new Set(ids), // listeners poll, too
    )
    isPolling = false
    if (isClosed) return
    for (const [id, transaction] of watched) {
      transaction.polls += 1
      if (!ended.has(id)) options.onOpen?.(id, transaction.payloads, transaction.polls)
      else if (open.delete(id)) options.onEnded(transaction.payloads)
    }
    if (open.size > 0) pollIn(hasNew ? options.pauseMs : Math.min(pauseMaxMs, 2 * pausedMs))
  }

  return {
    watch(id, payload) {
      // The count begins again, so that `onOpen` sees each payload at each count.
      open.set(id, { payloads: (open.get(id)?.payloads ?? new Set()).add(payload), polls: 0 })
      hasNew = true
      pollIn(options.pauseMs)
    },
    close() {
      isClosed = true
      next?.timer.cancel()
      return [...open.values()].flatMap(({ payloads }) => [...payloads])
    },
  }
}

export interface DeferredNotifications {
  receive(channel: string, payload: string): void
  close(): void
}

export interface DeferredNotificationOptions {
  readonly timers: Timers
  readonly query: Query
  isWanted(channel: string, payload: string): boolean
  deliver(channel: string, payload: string): void
}

/** One timer serves all payloads, so that they share round trips. The first tick can come at once. */
const ticks = { everyMs: 100, count: 4 } as const
const deferredPattern = /^~(?:poll|after (\d{1,18})) (.*)$/s

export function createDeferredNotifications(
  options: DeferredNotificationOptions,
): DeferredNotifications {
  const { timers, query, isWanted } = options
  /** Keyed by channel and payload. `isFresh` means that the payload arrived since the last tick, so its sender was alive. */
  const polled = new Map<string, { ticksLeft: number; isFresh: boolean }>()
  let timer: Timer | undefined
  const transactions = createTransactionWatcher({
    timers,
    query,
    pauseMs: ticks.everyMs,
    onEnded(keys) {
      for (const key of keys) deliver(key)
    },
  })

  function deliver(key: string): void {
    const end = key.indexOf('\0')
    options.deliver(key.slice(0, end), key.slice(end + 1))
  }

  /**
   * Repeats each payload, unless its sender has just sent it. The last tick always does, as the sender may have exited
   * since.
   */
  function tick(): void {
    for (const [key, state] of polled) {
      state.ticksLeft -= 1
      if (state.ticksLeft === 0) polled.delete(key)
      if (state.ticksLeft === 0 || !state.isFresh) deliver(key)
      state.isFresh = false
    }
    timer = polled.size > 0 ? scheduleTick() : undefined
  }
  const scheduleTick = (): Timer => timers.schedule(ticks.everyMs, tick, { background: true })

  return {
    receive(channel, text) {
      const [, id, payload] = deferredPattern.exec(text) ?? []
      const key = `${channel}\0${payload ?? text}`
      const existing = polled.get(key)
      // An ordinary notification.
      if (payload === undefined) {
        if (existing !== undefined) existing.isFresh = true
        return options.deliver(channel, text)
      }
      if (!isWanted(channel, payload)) return
      if (id !== undefined) return transactions.watch(id, key)
      polled.set(key, { ticksLeft: ticks.count, isFresh: existing?.isFresh ?? false })
      timer ??= scheduleTick()
    },
    close() {
      timer?.cancel()
      transactions.close()
    },
  }
}
