/**
 * Predicts by how much a command would grow the state. Commands that are not listed never count as growing: releases,
 * renewals, deregistrations, and the opening of a client session, without which a client could not delete.
 */
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import type { Addition, RecordWrite, TakeOptions } from '../../../core/ports/record-store.ts'
import type { WireLeaseRequest } from '../connection/remote-leases.ts'
import type { Keyspace } from '../state-machine/keyspace.ts'
import { rateSpace } from '../state-machine/rate-limits.ts'
import { overheadBytes, textBytes } from './sizes.ts'

export interface GrowthRule {
  /** Whether the command adds to the records, which include counters and rate limits. */
  readonly addsRecords: boolean
  /** Whether it revokes access, and so must also work at the quota. */
  isRevocation?(...values: never[]): boolean
  /** It may throw if the arguments are malformed. */
  bytes(space: Keyspace, nowMs: number, ...values: never[]): number
}

/** Stands for the value of a rate limit. */
const rateValue = ' '.repeat(40)

export const growthRules: Readonly<Record<string, GrowthRule>> = {
  'leases.acquire': {
    addsRecords: false,
    bytes: ({ leases }, _, request: WireLeaseRequest) => leases.acquireGrowth(request),
  },
  'registry.open': {
    addsRecords: false,
    bytes: (_, __, _ttlMs: number, owner: string) =>
      overheadBytes.registrySession + textBytes(owner),
  },
  'registry.register': {
    addsRecords: false,
    bytes: ({ registry }, _, _session: bigint, key: string, value: string) =>
      registry.registerGrowth(key, value),
  },
  'records.take': {
    addsRecords: false,
    bytes: ({ records }, nowMs, space: string, { limit }: TakeOptions) =>
      records.takeGrowth(space, limit, nowMs),
  },
  'records.put': {
    addsRecords: true,
    bytes: ({ records }, _, write: RecordWrite) => records.putGrowth(write),
  },
  'records.add': {
    addsRecords: true,
    // `deleteAll` of sessions increments a counter in such a space.
    isRevocation: (space: unknown) => String(space).startsWith('session-epoch:'),
    bytes: ({ records }, _, space: string, key: string, { id }: Addition) =>
      records.addGrowth(space, key, id),
  },
  'rates.take': {
    addsRecords: true,
    bytes({ records }, _, requests: RateAsk[][]) {
      let bytes = 0
      for (const { key, cost } of requests.flat()) {
        if (cost === 0 || records.get(rateSpace, key) !== undefined) continue
        const write = { space: rateSpace, key, value: rateValue, expiresInMs: 1 }
        bytes += records.putGrowth({ ...write, expected: 'absent' })
      }
      return bytes
    },
  },
}
