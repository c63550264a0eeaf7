/**
 * The request deadline aborts the handler's signal when the client disconnects or the time runs out, and responds with 504. A
 * response that has started in time, such as a download, may take as long as it needs.
 */

import { DeadlineExceededError, OutcomeUnknownError } from '../../core/errors/errors.ts'
import { requireInteger, requireObject } from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import { problemOf } from '../../features/services/http/problem.ts'
import { addSignal, jsonReply, raceTimeout, type Step } from './exchange.ts'
import { checkMiddlewareOptions } from './middleware-options.ts'

export interface DeadlineOptions {
  /** Time limit until the response begins. 1 to 86_400_000. */
  readonly timeoutMs: number
}

const names = optionNames<DeadlineOptions>({ timeoutMs: true })

export function deadlineStep(options: DeadlineOptions): Step {
  requireObject('options of deadline', options, ['timeoutMs'])
  checkMiddlewareOptions('deadline', options, names)
  const { timeoutMs } = options
  requireInteger('timeoutMs', timeoutMs, 1, 86_400_000)
  return async (exchange) => {
    const controller = new AbortController()
    addSignal(exchange.state, controller.signal)
    exchange.onDisconnect(() => {
      // The client of an idempotent request comes back for the response, which must not be the error of this abort.
      if (exchange.state.isCaptured) return
      controller.abort(new OutcomeUnknownError('the client has disconnected'))
    })
    const handled = exchange.proceed()
    if ((await raceTimeout(timeoutMs, handled)) !== 'timeout' || exchange.headersSent())
      return handled
    const timeoutError = new DeadlineExceededError('unknown', `no response within ${timeoutMs} ms`)
    // Without the handler's own response, a repeat of an idempotent request would do the work again.
    if (exchange.state.isCaptured) {
      controller.abort(timeoutError)
      return handled
    }
    exchange.respond(jsonReply(problemOf(timeoutError)))
    // Send the response first, because in Hono an error from the aborted handler would replace it.
    setImmediate(() => controller.abort(timeoutError))
  }
}
