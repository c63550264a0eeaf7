/**
 * Record expiry in etcd. The value contains the expiry time, and an etcd lease deletes the key some time later. Records with
 * similar lifetimes share a lease, which keeps leases few.
 */
import type { Clock } from '../../runtime/clock.ts'
import type { EtcdClient } from './client.ts'
import type { KeyValue } from './protocol/transaction.ts'

export interface Ended {
  readonly value: string
  /** In ms since 1970; 0: never. */
  readonly endsMs: number
  readonly stored: KeyValue
}

export interface RecordEnds {
  /** A lease that lives for at least so long. */
  leaseFor(inMs: number): Promise<bigint>
  /** Clears the cached leases, after etcd has reported one as expired. */
  forget(): void
  /** @returns `undefined` if the record is missing or has expired. */
  present(stored: KeyValue | undefined): Ended | undefined
}

const shortestS = 64

export const endedText = (endsMs: number, value: string): string => `${endsMs} ${value}`

export function recordEnds(client: EtcdClient, clock: Clock): RecordEnds {
  const leases = new Map<number, Promise<{ readonly lease: bigint; readonly endMs: number }>>()

  function granted(ttlS: number): Promise<{ readonly lease: bigint; readonly endMs: number }> {
    const endMs = clock.monotonicMs() + ttlS * 1_000
    const grant = client.grant(ttlS * 1_000).then(({ lease }) => ({ lease, endMs }))
    leases.set(ttlS, grant)
    grant.catch(() => leases.get(ttlS) === grant && leases.delete(ttlS))
    return grant
  }

  return {
    async leaseFor(inMs) {
      const ttlS = Math.max(shortestS, 2 ** Math.ceil(Math.log2((inMs / 1_000) * 1.25)))
      const known = await (leases.get(ttlS) ?? granted(ttlS))
      if (known.endMs - clock.monotonicMs() >= inMs) return known.lease
      return (await granted(ttlS)).lease
    },
    forget: () => leases.clear(),
    present(stored) {
      if (stored === undefined) return undefined
      const blank = stored.value.indexOf(' ')
      const endsMs = Number(stored.value.slice(0, blank))
      if (endsMs !== 0 && endsMs <= clock.wallMs()) return undefined
      return { value: stored.value.slice(blank + 1), endsMs, stored }
    },
  }
}
