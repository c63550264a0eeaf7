/**
 * Read-your-writes: callers wait until the checkpoint has passed their command. They are notified of progress in this process,
 * and share their polls for progress in others.
 */
import {
  CancelledError,
  DeadlineExceededError,
  LimitExceededError,
  outcomeOf,
} from '../../../errors.ts'
import { exponentialMs } from '../../../runtime/backoff.ts'
import { notifier, type Subscribers, subscribers } from '../../../runtime/notifier.ts'
import type { Projector } from './projector.ts'

const waitersMax = 10_000
const pollBackoff = { baseMs: 5, capMs: 500 }

export function createPositionWaiter(
  { node, name, store, model, stopped }: Projector,
  progress: Subscribers<number>,
): (seq: string, timeoutMs: number, signal: AbortSignal | undefined) => Promise<void> {
  const { timers } = node.runtime
  const subject = `the projection "${name}"`
  const stops = subscribers<unknown>()
  stopped.addEventListener('abort', () => stops.notify(stopped.reason))
  let polling: Promise<number> | undefined

  async function poll(): Promise<number> {
    try {
      return (await model.checkpoints()).live.position
    } finally {
      polling = undefined
    }
  }

  async function waitFor(seq: string, ended: AbortSignal): Promise<void> {
    const wakes = notifier(timers)
    let position: number | undefined
    let reached = 0
    const unlisten = progress.add((checkpoint) => {
      reached = checkpoint
      if (reached >= (position ?? 0)) wakes.notify()
    })
    ended.addEventListener('abort', unlisten)
    for (let round = 1; !ended.aborted; round += 1) {
      try {
        position ??= await store.positionOf(seq)
        if (position !== undefined) {
          if (reached >= position) return
          polling ??= poll()
          if ((await polling) >= position) return
        }
      } catch (error) {
        // Any other failure ends in the caller's timeout, and the projector reports the outage.
        if (outcomeOf(error) === 'invalid') throw error
      }
      await wakes.wait({ timeoutMs: exponentialMs(pollBackoff, round), signal: ended })
    }
  }

  return (seq, timeoutMs, signal) => {
    const ended = new AbortController()
    return new Promise<void>((resolve, reject) => {
      const cancel = (): void =>
        reject(new CancelledError('the wait was aborted', { cause: signal?.reason }))
      if (signal?.aborted) return cancel()
      if (stops.size >= waitersMax) {
        throw new LimitExceededError(`${waitersMax} calls are already waiting for ${subject}`)
      }
      const late = `${subject} has not reached position ${seq} within ${timeoutMs} ms; the command is stored`
      const timer = timers.schedule(timeoutMs, () =>
        reject(new DeadlineExceededError('unknown', late)),
      )
      const leave = stops.add(reject)
      signal?.addEventListener('abort', cancel)
      ended.signal.addEventListener('abort', () => {
        timer.cancel()
        leave()
        signal?.removeEventListener('abort', cancel)
      })
      waitFor(seq, ended.signal).then(resolve, reject)
    }).finally(() => ended.abort(null))
  }
}
