/** The keys of leases in etcd. Each attempt has one key under the name of the lease. */
import type { Lease, LeaseRequest } from '../../core/ports/lease-store.ts'
import { shareOf } from '../shared/coordination/lease-order.ts'
import type { LeaseLayout } from './lease-layouts.ts'
import type { Condition, KeyRange, Operation } from './protocol/transaction.ts'

export interface LeaseKeys {
  queueRange(name: string): KeyRange
  keyOf(name: string, attemptId: string): string
  /** @param base The offset that was added to the revision to form the token. */
  isHeld(lease: Lease, base: bigint): Condition
  /** Reads the holders and waiters in order of creation. */
  readQueue(name: string): Operation
  /**
   * Creates the attempt's key unless it exists. An exclusive request that does not wait must leave nothing behind, so its key
   * is created only if `alone` holds.
   */
  enqueue(request: LeaseRequest, session: { readonly lease: bigint }, alone: Condition): Operation
}

export function leaseKeys({ queueRange, keyOf }: LeaseLayout): LeaseKeys {
  return {
    queueRange,
    keyOf,
    isHeld({ name, attemptId, token = 0n }, base) {
      return { keys: { key: keyOf(name, attemptId) }, of: 'create', is: 'equal', to: token - base }
    },
    readQueue: (name) => ({ get: queueRange(name), by: 'create' }),
    enqueue(request, { lease }, alone) {
      const { name, attemptId, holder = '', line } = request
      const key = keyOf(name, attemptId)
      const isNew: Condition = { keys: { key }, of: 'create', is: 'equal', to: 0n }
      const isAlone = line === undefined && shareOf(request) === 1
      const put = { put: key, value: `${shareOf(request)} ${holder}`, lease }
      return { compare: [isAlone ? alone : isNew], success: [put] }
    },
  }
}
