/**
 * Delivers received segments from the kernel to the process in order, one per event. The end of the stream or its failure
 * comes last.
 */
import { streamHighWaterBytes } from '../../../core/runtime/network.ts'
import type { Scheduler } from '../scheduler.ts'
import type { StreamEnd } from './stream-end.ts'

export interface Delivery {
  /** Ends that are in use. */
  readonly open: Set<StreamEnd>
  /** Ends that are stalled on a cut link. */
  readonly troubled: Set<StreamEnd>
  /** Delivers the pending segments. */
  flush(end: StreamEnd): void
  /** Fails this end and discards its undelivered segments. */
  fail(end: StreamEnd, failure: Error): void
  /** Stops this end from sending and receiving. */
  retire(end: StreamEnd): void
}

export function createDelivery(scheduler: Scheduler): Delivery {
  const open = new Set<StreamEnd>()
  const troubled = new Set<StreamEnd>()

  function wake(end: StreamEnd): void {
    for (const waiter of end.waiters.splice(0)) scheduler.after(end.owner, 1, 'drained', waiter)
  }

  function retire(end: StreamEnd): void {
    end.over = true
    end.stall = 0
    end.stalled = []
    troubled.delete(end)
    open.delete(end)
    end.owner.endings.delete(end.ending)
    wake(end)
  }

  function fail(end: StreamEnd, failure: Error): void {
    if (end.over) return
    retire(end)
    end.inbox.length = 0
    end.failure = failure
    flush(end)
  }

  function flush(end: StreamEnd): void {
    const hasPending = end.failure !== undefined || (end.reading && end.inbox.length > 0)
    if (end.flushing || !hasPending || end.receiver === undefined) return
    end.flushing = true
    scheduler.after(end.owner, 1 + (end.draws.word() & 15), 'stream', () => {
      end.flushing = false
      deliverNext(end)
      flush(end)
    })
  }

  function deliverNext(end: StreamEnd): void {
    const { receiver, failure } = end
    if (receiver === undefined) return
    if (failure !== undefined) {
      end.failure = undefined
      end.receiver = undefined
      receiver.failed(failure)
      return
    }
    const segment = end.reading ? end.inbox.shift() : undefined
    if (segment === undefined) return
    if (segment === 'end') {
      end.gotEnd = true
      if (end.sentEnd) retire(end)
      end.receiver = undefined
      receiver.ended()
      return
    }
    if (end.peer !== undefined) acknowledge(end.peer, segment.length)
    receiver.data(segment)
  }

  function acknowledge(sender: StreamEnd, bytes: number): void {
    sender.bufferedBytes -= bytes
    if (sender.waiters.length > 0 && sender.bufferedBytes <= streamHighWaterBytes) wake(sender)
  }

  return { open, troubled, flush, fail, retire }
}
