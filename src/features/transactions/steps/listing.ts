/**
 * The statuses under which operators list transactions of all kinds.
 */
import type { Listing } from '../../../core/primitives/decision/status-index/format.ts'

export interface TransactionListing extends Listing {
  readonly status: 'running' | 'parked' | 'committed' | 'rolled-back' | 'mixed'
  readonly isStuck?: boolean
}

export const parkedSince = (atMs: number): TransactionListing => ({
  status: 'parked',
  atMs,
  isStuck: true,
})
