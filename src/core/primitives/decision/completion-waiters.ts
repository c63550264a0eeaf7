/**
 * Lets callers wait for the outcome of a decision. A decision that runs in this process notifies its waiters directly. Any
 * other is polled with a growing interval, because notifications can be lost.
 */
import { CancelledError, ClosedError, LimitExceededError } from '../../errors/errors.ts'
import { withJitterMs } from '../../runtime/backoff.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { notifier } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'

const waitersMax = 10_000
const pollMinMs = 250
const pollMaxMs = 5_000

export interface CompletionWaitersOptions<Outcome> {
  readonly runtime: Runtime
  /** The outcome as it is stored, or `undefined` while there is none. */
  read(key: string): Promise<Outcome | undefined>
  /** Whether the decision runs in this process, so that polling is unnecessary. */
  isLocal(key: string): boolean
  /** Called when a caller starts to poll, because the decision does not run in this process. */
  onPolling?(): void
}

/** The keys for which a caller is waiting. */
export interface AwaitedKeys {
  has(key: string): boolean
  keys(): Iterable<string>
}

export interface CompletionWaiters<Outcome> extends AwaitedKeys {
  /** @throws {CancelledError} @throws {ClosedError} @throws {LimitExceededError} */
  wait(key: string, signal?: AbortSignal): Promise<Outcome>
  /** Call it when the decision stops running in this process. Without an `outcome`, its waiters start polling. */
  onFinished(key: string, outcome: Outcome | undefined): void
  close(): void
}

export function completionWaiters<Outcome>(
  options: CompletionWaitersOptions<Outcome>,
): CompletionWaiters<Outcome> {
  /** Receives the outcome, or `undefined` if the waiter must poll for it. */
  type Waiter = (outcome: Outcome | undefined) => void
  const { runtime, read, isLocal } = options
  /** Each list is emptied on removal, because deleted Map entries can survive the next garbage collection. */
  const waiters = new Map<string, { list: Waiter[] }>()
  let closed = false
  let count = 0

  function add(key: string, waiter: Waiter): void {
    const group = waiters.get(key)
    if (group === undefined) waiters.set(key, { list: [waiter] })
    else if (!group.list.includes(waiter)) group.list.push(waiter)
  }

  async function poll(key: string, signal?: AbortSignal): Promise<Outcome> {
    const changes = notifier(runtime.timers)
    const limit = { subject: 'the wait', signal, outcome: 'not-applied' } as const
    let notified: Outcome | undefined
    const waiter: Waiter = (outcome) => {
      notified = outcome
      changes.notify()
    }
    try {
      for (let pollMs = pollMinMs; ; pollMs = Math.min(pollMaxMs, pollMs * 1.5)) {
        add(key, waiter)
        const outcome =
          notified ?? (isLocal(key) ? undefined : await limitCall(runtime, limit, () => read(key)))
        if (outcome) return outcome
        const jitteredMs = withJitterMs(pollMs, 0.25, runtime.random, 'saga-wait')
        await changes.wait({ timeoutMs: jitteredMs, signal })
        if (notified) return notified
        if (closed) throw new ClosedError('the node was stopped')
        if (signal?.aborted) {
          throw new CancelledError('the wait was aborted; the work goes on', {
            cause: signal.reason,
          })
        }
      }
    } finally {
      const group = waiters.get(key)
      if (group !== undefined) group.list = group.list.filter((other) => other !== waiter)
      if (group?.list.length === 0) waiters.delete(key)
    }
  }

  function notify(key: string, outcome: Outcome | undefined): void {
    const group = waiters.get(key)
    if (group === undefined) return
    waiters.delete(key)
    const { list } = group
    group.list = []
    for (const waiter of list) waiter(outcome)
  }

  return {
    async wait(key, signal) {
      if (closed) throw new ClosedError('the node was stopped')
      if (count >= waitersMax) throw new LimitExceededError(`${waitersMax} calls already wait`)
      count += 1
      const endWait = runtime.callGate?.awaitWorker()
      try {
        if (isLocal(key) && signal === undefined) {
          // The fast path needs no timer and no cleanup.
          const outcome = await new Promise<Outcome | undefined>((resolve) => add(key, resolve))
          if (outcome !== undefined) return outcome
          if (closed) throw new ClosedError('the node was stopped')
        }
        if (!isLocal(key)) options.onPolling?.()
        return await poll(key, signal)
      } finally {
        count -= 1
        endWait?.()
      }
    },
    has: (key) => waiters.has(key),
    keys: () => waiters.keys(),
    onFinished: notify,
    close() {
      closed = true
      for (const key of [...waiters.keys()]) notify(key, undefined)
    },
  }
}
