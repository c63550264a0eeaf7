/**
 * The calls of an adapter that is a cache. Its library turns a failure into a miss, so the node reports it. And a miss is cheaper than
 * a wait, so calls fail fast while the engine is silent.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf, UnavailableError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'

export interface CacheCalls {
  read<Result>(send: () => Promise<Result>): Promise<Result>
  /** A write is always sent, because one that is left out would leave the old value in place. */
  write<Result>(send: () => Promise<Result>): Promise<Result>
  /** For a call that may take long on a healthy engine. */
  report<Result>(call: Promise<Result>): Promise<Result>
}

/** The engine is silent if a call has failed after this long, and no other has succeeded meanwhile. */
const silentAfterMs = 1_000
/** How long a caller waits for a silent engine. Its call goes on, and ends the silence if it succeeds. */
const silentWaitMs = 100

export function createCacheCalls(node: HoldfastNode, name: string): CacheCalls {
  const { clock, timers } = node.runtime
  const task = `Keyv store "${name}"`
  const outage = trackOutage(node, { task, signal: node.signal })
  let silence: { readonly cause: unknown } | undefined
  let successes = 0
  let probe: Promise<unknown> | undefined

  function onSuccess(): void {
    successes += 1
    silence = undefined
    outage.recovered()
  }

  function report<Result>(call: Promise<Result>): Promise<Result> {
    const [sentAtMs, successesBefore] = [clock.monotonicMs(), successes]
    call.then(onSuccess, (cause: unknown) => {
      if (outcomeOf(cause) === 'invalid')
        return node.observer.event('keyvCallRefused', { name, ...errorFields(cause) })
      outage.failed(cause)
      if (successes === successesBefore && clock.monotonicMs() - sentAtMs >= silentAfterMs)
        silence = { cause }
    })
    return call
  }

  function waitBriefly<Result>(call: Promise<Result>, toError: () => Error): Promise<Result> {
    return new Promise((resolve, reject) => {
      const timer = timers.schedule(silentWaitMs, () => reject(toError()))
      call.finally(() => timer.cancel()).then(resolve, reject)
    })
  }

  return {
    report,
    read(send) {
      if (silence === undefined) return report(send())
      const { cause } = silence
      const toError = (): Error =>
        new UnavailableError(`the engine of the ${task} does not respond`, { cause })
      if (probe !== undefined) return Promise.reject(toError())
      const call = report(send())
      const onEnd = (): void => {
        probe = undefined
      }
      probe = call.then(onEnd, onEnd)
      return waitBriefly(call, toError)
    },
    write(send) {
      if (silence === undefined) return report(send())
      const { cause } = silence
      const message = `the engine of the ${task} does not respond, and may still apply the write`
      return waitBriefly(report(send()), () => new OutcomeUnknownError(message, { cause }))
    },
  }
}
