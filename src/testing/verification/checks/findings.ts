/** The findings of a check. All are counted by kind, and the first ones are kept with a description. */
import type { Verdict } from '../history.ts'

export interface Finding<Kind extends string = string> {
  readonly kind: Kind
  /** A human-readable description. */
  readonly words: string
}

export interface CheckReport<Kind extends string = string> {
  /** `unknown` if the history contains nothing to check. */
  readonly verdict: Verdict
  /** The first hundred. */
  readonly findings: readonly Finding<Kind>[]
  /** How many there were of each kind. */
  readonly counts: Readonly<Partial<Record<Kind, number>>>
}

export interface Findings<Kind extends string> {
  add(kind: Kind, words: string): void
  /** @param wasTested whether the history contained anything to check */
  report(wasTested: boolean): CheckReport<Kind>
}

const keptMax = 100

export function createFindings<Kind extends string>(): Findings<Kind> {
  const kept: Finding<Kind>[] = []
  const counts: Partial<Record<Kind, number>> = {}
  let hasViolation = false
  return {
    add(kind, words) {
      hasViolation = true
      counts[kind] = (counts[kind] ?? 0) + 1
      if (kept.length < keptMax) kept.push({ kind, words })
    },
    report: (wasTested) => ({
      verdict: hasViolation ? 'violation' : wasTested ? 'ok' : 'unknown',
      findings: kept,
      counts,
    }),
  }
}
