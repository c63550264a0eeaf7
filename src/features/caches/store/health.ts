/**
 * Decides from the results of calls which servers of a cache's store are bypassed, and reports it. Only a failed read stops
 * reads, because a full or read-only server still serves them. A claim without an answer stops claims.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { CacheContext } from '../context.ts'
import { type CircuitState, createCircuits, type Route } from './circuits.ts'

/** A claim is a write that the cache can do without. Any other write is always sent. */
export type CallKind = 'read' | 'claim' | 'write'

export interface StoreHealth {
  areAllReadable(): boolean
  stateOf(server: string): CircuitState
  /** Returns the error for a call that must not be sent. */
  refusal(kind: CallKind, route: Route): Error | undefined
  succeeded(kind: CallKind, route: Route): void
  failed(kind: CallKind, route: Route, cause: unknown): void
}

/** A full server refuses some writes and accepts others, which must not flood the log. */
const reportEveryMs = 30_000

export function createStoreHealth({ node, name }: CacheContext): StoreHealth {
  const { runtime, observer } = node
  const { clock } = runtime
  const reads = createCircuits(clock)
  const claims = createCircuits(clock)
  let failedWrite: Route | undefined
  let quietUntilMs = Number.NEGATIVE_INFINITY
  const unavailable = (cause: unknown): Error =>
    new UnavailableError(`the store of the cache "${name}" does not answer`, { cause })

  return {
    areAllReadable: reads.areClosed,
    stateOf: reads.stateOf,
    refusal(kind, route) {
      if (kind === 'write') return undefined
      if (kind === 'read') return reads.refusal(route, true)
      return reads.refusal(route, false) ?? claims.refusal(route, true)
    },
    succeeded(kind, route) {
      if (!reads.areClosed()) {
        for (const server of reads.close(route)) {
          claims.close(route)
          observer.event('cacheFound', { cache: name, server })
        }
      }
      if (kind === 'read') return
      if (!claims.areClosed()) claims.close(route)
      if (!failedWrite || failedWrite() !== route()) return
      failedWrite = undefined
      observer.event('cacheWriteRecovered', { cache: name })
    },
    failed(kind, route, cause) {
      if (kind === 'read') {
        if (reads.open(route, unavailable(cause)))
          observer.event('cacheLost', { cache: name, server: route(), ...errorFields(cause) })
        return
      }
      if (kind === 'claim' && outcomeOf(cause) === 'unknown') claims.open(route, unavailable(cause))
      if (clock.monotonicMs() < quietUntilMs) return
      quietUntilMs = clock.monotonicMs() + reportEveryMs
      failedWrite = route
      observer.event('cacheWriteFailed', { cache: name, ...errorFields(cause) })
    },
  }
}
