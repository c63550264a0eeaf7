/**
 * The server side of leases. It serves a local LeaseStore to remote clients, and wakes waiters over their connections.
 */

import { LimitExceededError } from '../../core/errors/errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseRequest,
  type LeaseStore,
  leaseDriftMargin,
} from '../../core/ports/lease-store.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import type {
  LeaseIdentity,
  ServedLeases,
  WireLeaseRequest,
} from '../../drivers/cluster/connection/remote-leases.ts'
import type { LeaseReply } from '../../drivers/shared/lease-replies.ts'

export function servedLeases(leases: LeaseStore, clock: Clock): ServedLeases {
  const { inspection } = leases
  if (inspection === undefined) throw new TypeError('the store has no inspection')
  const channels = new Map<string, (wake: string) => void>()
  const toLease = (identity: LeaseIdentity): Lease => ({ ...identity, validUntilMs: 0 })

  /** Adds the drift margin back, because the client subtracts it again. */
  const fullTtlMs = ({ validUntilMs }: Lease, sentMs: number): number =>
    (validUntilMs - sentMs) / (1 - leaseDriftMargin)

  function toRequest({ place, channel, ...request }: WireLeaseRequest): LeaseRequest {
    if (place === 'none') return request
    const wake = (): void => channels.get(channel)?.(`${request.attemptId} 0`)
    return { ...request, line: { fair: place === 'fair', wake } }
  }

  function toReply(result: LeaseAnswer, sentMs: number): LeaseReply {
    if (!result.lease) return { token: 0n, ms: result.askAgainInMs }
    return { token: result.lease.token ?? 0n, ms: fullTtlMs(result.lease, sentMs) }
  }

  return {
    async acquire(request) {
      const sentMs = clock.monotonicMs()
      try {
        return toReply(await leases.acquire(toRequest(request)), sentMs)
      } catch (error) {
        if (!(error instanceof LimitExceededError)) throw error
        return { token: -1n, ms: 0 } // the wait queue is full
      }
    },
    async renew(lease, ttlMs) {
      const sentMs = clock.monotonicMs()
      return fullTtlMs(await leases.renew(toLease(lease), ttlMs), sentMs)
    },
    async release(lease, next) {
      const sentMs = clock.monotonicMs()
      if (next === null) return leases.release(toLease(lease)) as Promise<{ held: boolean }>
      const { held, next: result } = await leases.release(toLease(lease), toRequest(next))
      return result ? { held, next: toReply(result, sentMs) } : { held }
    },
    withdraw: leases.withdraw,
    read: leases.read,
    list: inspection.list,
    evict: inspection.evict,
    wakes(channel, notify) {
      channels.set(channel, notify)
      return () => {
        if (channels.get(channel) === notify) channels.delete(channel)
      }
    },
  }
}
