/**
 * The leases of a cluster of release 0.1, as far as replaying its log needs them. Every grant takes a number from the counter
 * that record versions share, so a replay must grant and refuse exactly as 0.1 did.
 */

import { requireInteger, requireLength, requireText } from '../../../core/options/arguments.ts'
import { createExpiryIndex } from '../state-machine/expiry-index.ts'
import { type OrderedMap, orderedMap } from '../state-machine/ordered-map.ts'

export interface LeaseRow {
  readonly name: string
  readonly token: bigint
  /** Absent: free. */
  readonly attemptId?: string
  readonly holder: string
  readonly ttlMs: number
  readonly endsMs: number
  /** Waiting attempts, with the time at which each loses its place. */
  readonly line: ReadonlyMap<string, number>
}

export interface LeaseRequest {
  readonly name: string
  readonly ttlMs: number
  readonly attemptId: string
  readonly holder?: string
  readonly queueForMs?: number
}

export type LeaseName = Pick<LeaseRow, 'name' | 'token' | 'attemptId'>

export interface LeaseTable {
  acquire(request: LeaseRequest, nowMs: number): void
  renew(lease: LeaseName, ttlMs: number, nowMs: number): void
  release(lease: LeaseName, nowMs: number): void
  withdraw(name: string, attemptId: string): void
  evict(name: string, nowMs: number): void
  expire(nowMs: number): void
  load(row: LeaseRow): void
  picture(): Iterable<LeaseRow>
}

const ttlMinMs = 200
const ttlMaxMs = 86_400_000
const lineMax = 1_000
const namesMax = 1_000_000
const never = Number.NEGATIVE_INFINITY

export function leaseTable(nextToken: () => bigint): LeaseTable {
  const rows: OrderedMap<LeaseRow> = orderedMap()
  const ends = createExpiryIndex()

  /** Stores a row, or deletes one that is free and has no waiters. A free row next changes when its first waiter expires. */
  function load(row: LeaseRow): void {
    const { name, attemptId, line } = row
    const [firstWaiterEndsMs] = line.values()
    if (attemptId === undefined && line.size === 0) rows.delete(name)
    else rows.set(name, row)
    ends.put(name, attemptId === undefined ? firstWaiterEndsMs : row.endsMs)
  }

  function heldBy({ name, token, attemptId }: LeaseName, nowMs: number): LeaseRow | undefined {
    const row = rows.get(name)
    if (row === undefined || !isHeld(row, nowMs)) return undefined
    return row.token === token && row.attemptId === attemptId ? row : undefined
  }

  return {
    acquire(request, nowMs) {
      requireRequest(request)
      const { name, attemptId, holder = '', ttlMs, queueForMs } = request
      const known = rows.get(name)
      const row: LeaseRow = known ?? {
        name,
        token: 0n,
        holder: '',
        ttlMs: 0,
        endsMs: never,
        line: new Map(),
      }
      if (isHeld(row, nowMs) && row.attemptId === attemptId) return
      const line = living(row.line, nowMs)
      const [first = attemptId] = line.keys()
      // The request waits if the lease is held or another attempt is first. Only a grant takes a token.
      if (isHeld(row, nowMs) || first !== attemptId) {
        if (queueForMs === undefined || (line.size >= lineMax && !line.has(attemptId))) return
        load({ ...row, line: line.set(attemptId, nowMs + queueForMs) })
      } else if (rows.size < namesMax || known !== undefined) {
        line.delete(attemptId)
        load({ name, token: nextToken(), attemptId, holder, ttlMs, endsMs: nowMs + ttlMs, line })
      }
    },
    renew(lease, ttlMs, nowMs) {
      requireInteger('ttlMs', ttlMs, ttlMinMs, ttlMaxMs)
      const row = heldBy(lease, nowMs)
      const endsMs = nowMs + ttlMs
      if (row !== undefined && endsMs > row.endsMs) load({ ...row, ttlMs, endsMs })
    },
    release(lease, nowMs) {
      const row = heldBy(lease, nowMs)
      if (row !== undefined) load(free(row))
    },
    withdraw(name, attemptId) {
      const row = rows.get(name)
      if (row?.line.has(attemptId) !== true) return
      load({ ...row, line: new Map([...row.line].filter(([other]) => other !== attemptId)) })
    },
    evict(name, nowMs) {
      const row = rows.get(name)
      if (row !== undefined && isHeld(row, nowMs)) load(free(row))
    },
    expire(nowMs) {
      for (const name of [...ends.until(nowMs)]) {
        const row = rows.get(name)
        if (row === undefined) continue
        load({ ...(isHeld(row, nowMs) ? row : free(row)), line: living(row.line, nowMs) })
      }
    },
    load,
    picture: () => rows.snapshot(),
  }
}

function free({ attemptId: _, ...row }: LeaseRow): LeaseRow {
  return { ...row, endsMs: never }
}

function isHeld(row: LeaseRow, nowMs: number): boolean {
  return row.attemptId !== undefined && row.endsMs > nowMs
}

function living(line: ReadonlyMap<string, number>, nowMs: number): Map<string, number> {
  return new Map([...line].filter(([, endsMs]) => endsMs > nowMs))
}

function requireRequest({ name, ttlMs, attemptId, holder = '', queueForMs }: LeaseRequest): void {
  requireText('name', name, 512)
  requireText('attemptId', attemptId, 64)
  requireInteger('ttlMs', ttlMs, ttlMinMs, ttlMaxMs)
  requireLength('holder', holder, 200)
  if (queueForMs !== undefined) requireInteger('queueForMs', queueForMs, 1, 3_600_000)
}
