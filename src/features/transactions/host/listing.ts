/**
 * The statuses under which operators list transactions of all kinds.
 */
import { KeyReusedError } from '../../../core/errors/errors.ts'
import type { Listing } from '../../../core/primitives/decision/status-index/format.ts'

export interface TransactionListing extends Listing {
  readonly status: 'running' | 'parked' | 'committed' | 'rolled-back' | 'mixed' | 'discarded'
  readonly isStuck?: boolean
}

export const parkedSince = (atMs: number): TransactionListing => ({
  status: 'parked',
  atMs,
  isStuck: true,
})

/** A transaction that was cancelled before it began has no state, so the mark is in the outcome. */
export const isDiscarded = ({ outcome }: { readonly outcome?: unknown }): boolean =>
  Object(outcome).isDiscarded === true

/** Its input is gone, so a repeat can be neither compared with it nor given its results. */
export const discardedError = (label: string, id: string): KeyReusedError =>
  new KeyReusedError(`${label} with id "${id}" has ended and was discarded; use a new id`, {
    details: { id },
  })
