/**
 * The calls of one service on a server. Each service has its own concurrency limit, and can stop while others continue.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../../core/errors/errors.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import { CallTable } from '../call-table.ts'
import { streamFlags } from '../request.ts'
import { type AdmissionOptions, createAdmission } from './admission.ts'
import { abortCall, type ServedGroup, type ServerCall } from './server-call.ts'

export function servedGroup(
  timers: Timers,
  options: AdmissionOptions<ServerCall> & { readonly streamsMax: number },
): ServedGroup {
  const queue = createAdmission(options)
  const calls = new CallTable<ServerCall>()
  const idle = notifier(timers)
  let closing = false
  let streams = 0

  function ended(call: ServerCall): void {
    if (!calls.delete(call)) return
    call.lock?.end()
    if (isStreaming(call)) streams -= 1
    if (calls.size === 0) idle.notify()
  }

  function withdraw(call: ServerCall): boolean {
    if (!call.lock?.withdraw() && !queue.withdraw(call)) return false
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
    withdraw,
    ended,
    async stop(timeoutMs) {
      closing = true
      idle.clear()
      if (calls.size > 0) await idle.wait({ timeoutMs })
      const remaining = calls.values()
      for (const call of remaining) abandon(call)
      return remaining.length
    },
  }
}

function isStreaming({ request }: ServerCall): boolean {
  return (request.flags & streamFlags) !== 0
}
