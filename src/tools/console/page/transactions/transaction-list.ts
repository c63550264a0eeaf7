/**
 * Transactions, merged from what all processes publish: what is stuck, then what is under way, then what ended last.
 */
import { memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'

export interface Transaction {
  readonly name: string
  readonly id: string
  /** Absent: a saga. */
  readonly way?: string
  readonly version?: number
  /** `forward`, `back`, `parked`, or how it ended. */
  readonly status: string
  readonly steps: readonly Step[]
  readonly startedAtMs?: number
  readonly endedAtMs?: number
  readonly epoch?: string
  readonly cause?: {
    readonly kind: string
    readonly step?: string
    readonly reason?: string
    readonly error?: StepError
    readonly afterMs?: number
  }
  readonly parked?: { readonly step: string; readonly reason: string; readonly sinceMs: number }
}

export interface Step {
  readonly name: string
  readonly status: string
  readonly address?: string
  readonly attempts: number
  readonly doubt?: boolean
  readonly startedAtMs?: number
  readonly endedAtMs?: number
  readonly undoStartedAtMs?: number
  readonly undoEndedAtMs?: number
  readonly error?: StepError
}

interface StepError {
  readonly code: string
  readonly message: string
}

export type Group = 'stuck' | 'open' | 'ended'

export interface TransactionRow extends Transaction {
  readonly key: string
  readonly group: Group
  /** The process that leads it, or led it last. */
  readonly instance: string
  readonly old: boolean
  readonly atMs: number
}

interface Orphan {
  readonly name: string
  readonly branch: string
  readonly startedAtMs: number
}

interface SagasPart {
  readonly orphans?: readonly Orphan[]
  readonly running?: readonly Transaction[]
  readonly recent?: readonly Transaction[]
  readonly unclaimable?: Readonly<Record<string, number>>
}

const partsOf = (view: ConsoleView) =>
  ['sagas', 'commits'].flatMap((section) => readSections<SagasPart>(view, section))

const order: readonly Group[] = ['stuck', 'open', 'ended']

export const selectTransactions: (view: ConsoleView) => readonly TransactionRow[] = memoizeByView(
  (view) => {
    const byKey = new Map<string, TransactionRow>()
    for (const { part, instance, old, atMs } of partsOf(view)) {
      for (const saga of [...(part.recent ?? []), ...(part.running ?? [])]) {
        const key = `${saga.name}/${saga.id}`
        const before = byKey.get(key)
        if (before !== undefined && !isLater(saga, before)) continue
        byKey.set(key, { ...saga, key, group: groupOf(saga), instance, old, atMs })
      }
    }
    return [...byKey.values()].sort(
      (a, b) =>
        order.indexOf(a.group) - order.indexOf(b.group) ||
        (b.endedAtMs ?? 0) - (a.endedAtMs ?? 0) ||
        (a.startedAtMs ?? 0) - (b.startedAtMs ?? 0),
    )
  },
)

/** A finished report is final. Otherwise the report with the highest epoch wins. */
function isLater(saga: Transaction, before: Transaction): boolean {
  if (before.endedAtMs !== undefined) return false
  return saga.endedAtMs !== undefined || BigInt(saga.epoch ?? 0) > BigInt(before.epoch ?? 0)
}

function groupOf({ status, endedAtMs }: Transaction): Group {
  if (status === 'parked') return 'stuck'
  return endedAtMs === undefined ? 'open' : 'ended'
}

/** Counts the due sagas whose definition a process lacks, by `name@version`. */
export function selectUnclaimable(view: ConsoleView): ReadonlyMap<string, number> {
  const parts = partsOf(view)
  return new Map(parts.flatMap(({ part }) => Object.entries(part.unclaimable ?? {})))
}

/** Prepared branches without a record, the oldest first. */
export function selectOrphans(view: ConsoleView): readonly Orphan[] {
  const all = partsOf(view).flatMap(({ part, old }) => (old ? [] : (part.orphans ?? [])))
  return [...new Map(all.map((orphan) => [orphan.branch, orphan])).values()].sort(
    (a, b) => a.startedAtMs - b.startedAtMs,
  )
}

/** Returns the elapsed time, or 0 if the transaction started after the view was taken. */
export function lengthMs({ startedAtMs, endedAtMs }: Transaction, nowMs: number): number {
  return Math.max(0, (endedAtMs ?? nowMs) - (startedAtMs ?? nowMs))
}
