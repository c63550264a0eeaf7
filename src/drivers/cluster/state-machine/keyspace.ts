/** What one namespace holds: its leases, its registry and its records. */
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import type {
  Addition,
  DuePage,
  RecordWrite,
  TakeOptions,
} from '../../../core/ports/record-store.ts'
import type { LeaseIdentity, WireLeaseRequest } from '../connection/remote-leases.ts'
import { overheadBytes } from '../quota/sizes.ts'
import { type LeaseTable, leaseTable } from './lease-table.ts'
import { takeRates } from './rate-limits.ts'
import { type RecordTable, recordTable } from './record-table.ts'
import { type RegistryTable, registryTable } from './registry-table.ts'

export interface Keyspace {
  readonly leases: LeaseTable
  readonly registry: RegistryTable
  readonly records: RecordTable
  expire(nowMs: number): void
  nextExpiryMs(): number | undefined
  sizeBytes(): number
}

export interface KeyspaceOptions {
  /** Returns increasing numbers for tokens, incarnations and versions. */
  nextNumber(): bigint
  /** Notifies subscribers of the topic `registry` or `records SPACE`. */
  changed(topic: string): void
  /** Wakes a waiter through the channel of its process. */
  wake(channel: string, attemptId: string): void
  turnMissed(name: string): void
}

export function keyspace({ nextNumber, changed, wake, turnMissed }: KeyspaceOptions): Keyspace {
  const leases = leaseTable({ nextToken: nextNumber, wake, turnMissed })
  const registry = registryTable({
    nextIncarnation: nextNumber,
    changed: () => changed('registry'),
  })
  const records = recordTable({
    nextVersion: nextNumber,
    wake: (space) => changed(`records ${space}`),
  })
  const tables = [leases, registry, records]
  return {
    leases,
    registry,
    records,
    sizeBytes: () =>
      overheadBytes.keyspace + leases.sizeBytes() + registry.sizeBytes() + records.sizeBytes(),
    expire(nowMs) {
      for (const table of tables) table.expire(nowMs)
    },
    nextExpiryMs() {
      const all = tables.flatMap((table) => table.nextExpiryMs() ?? [])
      return all.length === 0 ? undefined : Math.min(...all)
    },
  }
}

type Call = (space: Keyspace, nowMs: number, ...values: never[]) => unknown

/** The commands that change a keyspace. Errors and answers as in the ports. */
export const writeCalls: Readonly<Record<string, Call>> = {
  'leases.acquire': ({ leases }, nowMs, request: WireLeaseRequest) =>
    leases.acquire(request, nowMs),
  'leases.renew': ({ leases }, nowMs, lease: LeaseIdentity, ttlMs: number) =>
    leases.renew(lease, ttlMs, nowMs),
  'leases.release': ({ leases }, nowMs, lease: LeaseIdentity, next: WireLeaseRequest | null) =>
    leases.release(lease, next, nowMs),
  'leases.withdraw': ({ leases }, nowMs, name: string, attemptId: string) =>
    leases.withdraw(name, attemptId, nowMs),
  'leases.evict': ({ leases }, nowMs, name: string) => leases.evict(name, nowMs),
  'registry.open': ({ registry }, nowMs, ttlMs: number, owner: string) =>
    registry.open(ttlMs, owner, nowMs),
  'registry.keepAlive': ({ registry }, nowMs, session: bigint, ttlMs: number) =>
    registry.keepAlive(session, ttlMs, nowMs),
  'registry.register': ({ registry }, _, session: bigint, key: string, value: string) =>
    registry.register(session, key, value),
  'registry.deregister': ({ registry }, _, session: bigint, key: string) =>
    registry.deregister(session, key),
  'registry.close': ({ registry }, _, session: bigint) => registry.close(session),
  'records.put': ({ records }, nowMs, write: RecordWrite) => records.put(write, nowMs),
  'records.add': ({ records }, nowMs, space: string, key: string, addition: Addition) =>
    records.add(space, key, addition, nowMs),
  'records.take': ({ records }, nowMs, space: string, options: TakeOptions) =>
    records.take(space, options, nowMs),
  'rates.take': ({ records }, nowMs, requests: RateAsk[][]) => takeRates(records, requests, nowMs),
}

interface Page {
  readonly after?: string
  readonly limit: number
}

/** The read-only calls. */
export const readCalls: Readonly<Record<string, Call>> = {
  'leases.read': ({ leases }, nowMs, name: string) => leases.read(name, nowMs),
  'leases.list': ({ leases }, _, prefix: string, page: { readonly after?: string }) =>
    leases.list(prefix, page),
  'registry.list': ({ registry }, _, prefix: string) => registry.list(prefix),
  'records.get': ({ records }, _, space: string, key: string) => records.get(space, key),
  'records.list': ({ records }, _, space: string, page: Page) => records.list(space, page),
  'records.listDue': ({ records }, nowMs, space: string, page: DuePage) =>
    records.listDue(space, page, nowMs),
}
