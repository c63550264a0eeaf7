/**
 * The calls of one service on a server. Each service has its own queue and concurrency limit, and can stop while others continue.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../../core/errors/errors.ts'
import {
  FairQueue,
  type QueueContext,
  reservedFor,
} from '../../../../core/primitives/calls/fair-queue.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { captureContinuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import { CallTable } from '../call-table.ts'
import { waitingBytesMax } from '../ordering/call-queues.ts'
import type { KeyLeases } from '../ordering/key-lock.ts'
import { requestFlag, streamFlags } from '../request.ts'
import { abortCall, type ServedGroup, type ServerCall } from './server-call.ts'

export interface GroupOptions {
  readonly service: string
  readonly procedures: number
  readonly concurrencyMax: number
  readonly queueMax: number
  readonly streamsMax: number
  readonly leases: KeyLeases | undefined
  start(call: ServerCall): void
  /** The call will not start. */
  shed(call: ServerCall, retryAfterMs: number): void
}

export function servedGroup(
  context: QueueContext & { readonly runtime: { readonly timers: Timers } },
  options: GroupOptions,
): ServedGroup {
  const queue: FairQueue<ServerCall> = new FairQueue(context, {
    name: `service/${options.service}`,
    concurrency: options.concurrencyMax,
    reserved: reservedFor(options.concurrencyMax, options.procedures),
    waitingMax: options.queueMax,
    waitingBytesMax,
    isAdaptive: true,
    showsKeys: true,
    start(ticket) {
      ticket.item.ticket = ticket
      options.start(ticket.item)
    },
    shed: (ticket) => options.shed(ticket.item, queue.retryAfterMs(ticket)),
  })
  const calls = new CallTable<ServerCall>()
  const idle = notifier(context.runtime.timers)
  let closing = false
  let streams = 0

  function admit(call: ServerCall): void {
    const ticket = queue.offer(call, {
      key: call.served?.labels.procedure,
      deadlineMs: call.atMs,
      bytes: call.payload.length,
      isUrgent: (call.request.flags & requestFlag.urgent) !== 0,
    })
    if (ticket.state !== 'waiting') return
    call.ticket = ticket
    keepPayload(call)
    // The call that makes room for it must not pass on its async context.
    call.resume = captureContinuation()
  }

  function ended(call: ServerCall): void {
    if (!calls.delete(call)) return
    call.lock?.end()
    if (isStreaming(call)) streams -= 1
    if (calls.size === 0) idle.notify()
  }

  function withdraw(call: ServerCall): boolean {
    if (call.ticket?.state === 'waiting') queue.leave(call.ticket)
    else if (!call.lock?.withdraw()) return false
    ended(call)
    return true
  }

  function abandon(call: ServerCall): void {
    if (withdraw(call)) {
      call.session.fail(call, new UnavailableError('the service was stopped'), true)
      return
    }
    const error = new OutcomeUnknownError('the service was stopped before the answer')
    call.session.fail(call, error, false)
    abortCall(call, error)
  }

  return {
    queue,
    get closing() {
      return closing
    },
    get active() {
      return calls.size
    },
    hasCapacityFor: (call) => !isStreaming(call) || streams < options.streamsMax,
    accepted(call) {
      calls.set(call, call)
      if (isStreaming(call)) streams += 1
    },
    admit,
    release(call, end) {
      if (call.ticket !== undefined) queue.leave(call.ticket, isTimed(call) ? end : 'untimed')
    },
    abandoned(call) {
      if (call.ticket !== undefined && isTimed(call)) queue.abandon(call.ticket)
    },
    withdraw,
    ended,
    async stop(timeoutMs) {
      closing = true
      idle.clear()
      if (calls.size > 0) await idle.wait({ timeoutMs })
      const remaining = calls.values()
      for (const call of remaining) abandon(call)
      queue.close()
      options.leases?.turns.queue.close()
      return remaining.length
    },
  }
}

/** Copies it, so that a waiting call does not keep the large receive buffer alive. */
export function keepPayload(call: ServerCall): void {
  call.payload = call.payload.slice()
}

/** The deadline of a one-way call ends at its start, and an input stream takes as long as its caller likes. */
function isTimed({ request }: ServerCall): boolean {
  return !(request.flags & (requestFlag.oneWay | requestFlag.streamsInput))
}

function isStreaming({ request }: ServerCall): boolean {
  return (request.flags & streamFlags) !== 0
}
