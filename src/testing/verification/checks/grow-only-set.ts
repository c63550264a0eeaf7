/**
 * A grow-only set with reads of all values. Once a value has been acknowledged or read, every later read must contain it. No
 * read may contain a value that was never added.
 */
import type { Value } from '../history.ts'
import { type CheckReport, createFindings } from './findings.ts'

export interface Added {
  readonly value: Value
  readonly calledAt: number
  /** Infinity if no response was received. */
  readonly returnedAt: number
}

export interface ReadAll {
  readonly values: readonly Value[]
  readonly calledAt: number
  readonly returnedAt: number
}

/** A `lost` value is missing from the last read. A `stale` one is missing only from earlier reads. */
export type SetFinding = 'lost' | 'stale' | 'phantom' | 'twice'

/** Checks the reads of a grow-only set, in time proportional to values × reads. */
export function checkGrowOnlySet(
  adds: readonly Added[],
  reads: readonly ReadAll[],
): CheckReport<SetFinding> {
  const found = createFindings<SetFinding>()
  const called = new Map<Value, number>()
  /** For each value, the time after which reads must contain it. */
  const visibleAt = new Map<Value, number>()
  for (const { value, calledAt, returnedAt } of adds) {
    called.set(value, Math.min(calledAt, called.get(value) ?? calledAt))
    visibleAt.set(value, Math.min(returnedAt, visibleAt.get(value) ?? returnedAt))
  }
  const inOrder = reads.map((read) => ({ ...read, has: new Set(read.values) }))
  inOrder.sort((a, b) => a.calledAt - b.calledAt)
  for (const { values, has, returnedAt } of inOrder) {
    if (has.size < values.length) found.add('twice', 'a read holds a value twice')
    for (const value of has) {
      const from = called.get(value)
      if (from === undefined || from > returnedAt) {
        found.add('phantom', `${String(value)} was read but not added`)
      } else visibleAt.set(value, Math.min(returnedAt, visibleAt.get(value) ?? returnedAt))
    }
  }
  const last = inOrder.at(-1)
  for (const [value, since] of visibleAt) {
    const missing = inOrder.filter(({ has, calledAt }) => calledAt > since && !has.has(value))
    if (missing.length === 0) continue
    const kind = last !== undefined && missing.includes(last) ? 'lost' : 'stale'
    found.add(
      kind,
      `${String(value)}, there since ${since}, is missing from ${missing.length} reads`,
    )
  }
  return found.report(reads.length > 0)
}
