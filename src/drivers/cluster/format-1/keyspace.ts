/**
 * One namespace of a cluster of release 0.1. Its registry is not replayed: entries end with the processes that made them.
 */
import { type LeaseName, type LeaseRequest, type LeaseTable, leaseTable } from './lease-table.ts'
import { type RecordTable, type RecordWrite, recordTable } from './record-table.ts'

export interface Keyspace {
  readonly leases: LeaseTable
  readonly records: RecordTable
  /** The last token or version. */
  writes: bigint
}

export function keyspace(): Keyspace {
  const next = (): bigint => {
    space.writes += 1n
    return space.writes
  }
  const space: Keyspace = { leases: leaseTable(next), records: recordTable(next), writes: 0n }
  return space
}

type Call = (space: Keyspace, nowMs: number, ...values: never[]) => unknown

export const writeCalls: Readonly<Record<string, Call>> = {
  'leases.acquire': ({ leases }, nowMs, request: LeaseRequest) => leases.acquire(request, nowMs),
  'leases.renew': ({ leases }, nowMs, lease: LeaseName, ttlMs: number) =>
    leases.renew(lease, ttlMs, nowMs),
  'leases.release': ({ leases }, nowMs, lease: LeaseName) => leases.release(lease, nowMs),
  'leases.withdraw': ({ leases }, _, name: string, attemptId: string) =>
    leases.withdraw(name, attemptId),
  'leases.evict': ({ leases }, nowMs, name: string) => leases.evict(name, nowMs),
  'records.putAll': ({ records }, nowMs, writes: RecordWrite[]) => records.putAll(writes, nowMs),
  'records.delete': ({ records }, nowMs, space: string, key: string, expected: bigint) =>
    records.delete(space, key, expected, nowMs),
  'records.increment': ({ records }, _, space: string, key: string, by: bigint) =>
    records.increment(space, key, by),
  ...Object.fromEntries(
    ['openSession', 'keepAlive', 'closeSession', 'register', 'deregister'].map((call) => [
      `registry.${call}`,
      () => {},
    ]),
  ),
}
