/**
 * Dead waiters of leases. When a waiter misses its turn, the lease table wakes all the others. The leader then repeats
 * the requests of those that stay silent as unfair ones, so that they block no other waiter. A waiter that was only slow becomes
 * fair again with its next request. These are ordinary commands.
 */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { WireLeaseRequest } from './connection/remote-leases.ts'
import { type MemberParts, propose } from './member-service.ts'
import { clusterLimits, turnMs } from './state-machine/limits.ts'

export function demoteDeadWaiters({ runtime, host, machine, clock }: MemberParts): void {
  async function demote(namespace: string, name: string, wokenMs: number): Promise<void> {
    await sleep(runtime.timers, turnMs, { background: true })
    const stamp = clock.stamp()
    if (stamp === undefined) return
    // In reverse order, at most the first waiter can get the lease, and only for the minimum TTL.
    const silent = machine.keyspace(namespace).leases.silentSince(name, wokenMs).toReversed()
    const ttlMs = clusterLimits.leaseTtlMinMs
    const proposals = silent.map(({ attemptId, channel }) => {
      const request: WireLeaseRequest = { name, attemptId, channel, ttlMs, place: 'unfair' }
      return propose(host, { call: 'leases.acquire', in: namespace, with: [request], stamp })
    })
    try {
      await Promise.all(proposals)
    } catch (error) {
      // No majority answers, which the Raft transport reports. The next missed turn starts over.
      if (!isHoldfastError(error)) throw error
    }
  }

  machine.onTurnMissed((namespace, name) => {
    const { timeMs } = machine.state
    if (clock.stamp() === undefined) return
    runtime.tasks.spawn('demote dead waiters', () => demote(namespace, name, timeMs))
  })
}
