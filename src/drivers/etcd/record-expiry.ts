/**
 * Record expiry in etcd. The value contains the expiry time, and an etcd lease deletes the key some time later. Records with
 * similar lifetimes share a lease, which keeps leases few.
 */
import type { Clock } from '../../core/runtime/clock.ts'
import type { EtcdClient } from './client.ts'
import type { KeyValue } from './protocol/transaction.ts'

export interface LiveRecord {
  readonly value: string
  /** In ms since 1970; 0: never. */
  readonly endsMs: number
  readonly stored: KeyValue
}

export interface RecordExpiry {
  /** A lease that lasts at least this long. */
  leaseFor(inMs: number): Promise<bigint>
  /** Clears the cached leases, after etcd has reported one as expired. */
  clearLeases(): void
  /** @returns `undefined` if the record is missing or has expired. */
  decodeLive(stored: KeyValue | undefined): LiveRecord | undefined
}

const ttlMinSeconds = 64

export const encodeRecord = (endsMs: number, value: string): string => `${endsMs} ${value}`

export function recordExpiry(client: EtcdClient, clock: Clock): RecordExpiry {
  const leases = new Map<number, Promise<{ readonly lease: bigint; readonly endMs: number }>>()

  function grantLease(ttlS: number): Promise<{ readonly lease: bigint; readonly endMs: number }> {
    const endMs = clock.monotonicMs() + ttlS * 1_000
    const grant = client.grant(ttlS * 1_000).then(({ lease }) => ({ lease, endMs }))
    leases.set(ttlS, grant)
    grant.catch(() => leases.get(ttlS) === grant && leases.delete(ttlS))
    return grant
  }

  return {
    async leaseFor(inMs) {
      const ttlS = Math.max(ttlMinSeconds, 2 ** Math.ceil(Math.log2((inMs / 1_000) * 1.25)))
      const cached = await (leases.get(ttlS) ?? grantLease(ttlS))
      if (cached.endMs - clock.monotonicMs() >= inMs) return cached.lease
      return (await grantLease(ttlS)).lease
    },
    clearLeases: () => leases.clear(),
    decodeLive(stored) {
      if (stored === undefined) return undefined
      const blank = stored.value.indexOf(' ')
      const endsMs = Number(stored.value.slice(0, blank))
      if (endsMs !== 0 && endsMs <= clock.wallMs()) return undefined
      return { value: stored.value.slice(blank + 1), endsMs, stored }
    },
  }
}
