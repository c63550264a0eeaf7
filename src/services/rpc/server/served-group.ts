/**
 * The calls of one service on a server: its own share of concurrency, and its own end while others are served on.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { type Admission, type AdmissionOptions, admission } from './admission.ts'
import { abortCall, type ServerCall } from './server-call.ts'

export interface ServedGroup {
  readonly queue: Admission<ServerCall>
  readonly closing: boolean
  /** Calls that wait or are under way. */
  readonly active: number
  accepted(call: ServerCall): void
  /** Answered, refused or abandoned. */
  ended(call: ServerCall): void
  /** Takes nothing new, waits for what was accepted, and aborts the rest. @returns how many that were. */
  stop(timeoutMs: number): Promise<number>
}

export function servedGroup(timers: Timers, options: AdmissionOptions<ServerCall>): ServedGroup {
  const queue = admission(options)
  const calls = new Set<ServerCall>()
  const idle = notifier(timers)
  let closing = false

  function giveUp(call: ServerCall): void {
    if (queue.withdraw(call)) {
      call.session.fail(call, new UnavailableError('the service was stopped'), true)
      calls.delete(call)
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
    accepted: (call) => void calls.add(call),
    ended(call) {
      if (calls.delete(call) && calls.size === 0) idle.notify()
    },
    async stop(timeoutMs) {
      closing = true
      idle.clear()
      if (calls.size > 0) await idle.wait({ timeoutMs })
      const left = [...calls]
      for (const call of left) giveUp(call)
      return left.length
    },
  }
}
