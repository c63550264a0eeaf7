/**
 * Replica acknowledgement for leases (`WAIT`): a grant or a renewal counts only when enough replicas have it. This narrows
 * the gap of a failover and does not close it: the replica that is promoted may be one that did not confirm.
 */

import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Lease, LeaseStore } from '../../../core/ports/lease-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { isOutOfMemory } from './errors.ts'
import { allowOom } from './out-of-memory.ts'

const confirmWithinMs = 1_000
const markScript = allowOom(`redis.call('SET', KEYS[1], '', 'PX', 60000)`)

/** @param connection a dedicated connection, because `WAIT` blocks it. */
export function withReplicaAcks(
  store: LeaseStore,
  connection: RedisConnection,
  { namespace, confirmedBy }: { readonly namespace: string; readonly confirmedBy: number },
): LeaseStore {
  const marker = `holdfast:confirmed:${scopeOf(namespace, '')}`
  const tooFewReplicas = ({ name }: Lease): string =>
    `the lease of "${name}" did not reach ${confirmedBy} of the replicas (confirmedBy) within ${confirmWithinMs} ms`

  /** Replicas apply writes in order, so one that has the marker also has every write acknowledged before it. */
  const waitForReplicas = createBatcher<Lease, number>({
    sizeMax: 10_000,
    inFlightMax: 1,
    defer: (flush) => process.nextTick(flush),
    async send(leases) {
      const wait = () => connection.command('WAIT', confirmedBy, confirmWithinMs)
      const marked = connection.command('SET', connection.keyPrefix + marker, '', 'PX', 60_000)
      const [, replicas] = await Promise.all([marked, wait()]).catch(async (error: unknown) => {
        if (!isOutOfMemory(error)) throw error
        return [await connection.script(markScript, [marker], []), await wait()]
      })
      return leases.map(() => Number(replicas))
    },
  })

  async function isConfirmed(lease: Lease): Promise<boolean> {
    try {
      if ((await waitForReplicas(lease)) < confirmedBy) return false
      // The marker may have gone to a new primary, which never had the lease.
      if (lease.token === undefined) {
        await store.renew(lease, store.capabilities.ttlMinMs)
        return true
      }
      return (await store.read(lease.name)).some(({ token }) => token === lease.token)
    } catch {
      return false
    }
  }

  return {
    ...store,
    async acquire(request) {
      const result = await store.acquire(request)
      const { lease } = result
      if (!lease || (await isConfirmed(lease))) return result
      await store.release(lease).catch((cause: unknown) => {
        throw new OutcomeUnknownError(tooFewReplicas(lease), { cause })
      })
      throw new UnavailableError(`${tooFewReplicas(lease)}, and was released`)
    },
    async renew(lease, ttlMs) {
      const renewed = await store.renew(lease, ttlMs)
      if (await isConfirmed(renewed)) return renewed
      throw new OutcomeUnknownError(tooFewReplicas(lease))
    },
    async release(lease, next) {
      const released = await store.release(lease, next)
      const nextLease = released.next?.lease
      if (!nextLease || (await isConfirmed(nextLease))) return released
      throw new OutcomeUnknownError(tooFewReplicas(nextLease))
    },
  }
}
