/**
 * Backups as processes report them.
 */
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'

interface BackupPart {
  readonly name: string
  readonly logEveryMs: number
  readonly location?: string
  readonly sinceMs?: number
  readonly baseMs?: number
  readonly untilMs?: number
  readonly verifiedMs?: number
  readonly drillMs?: number
  readonly isDrilling?: boolean
  readonly gaps?: readonly Record<'afterMs' | 'beforeMs', number>[]
  readonly failures?: readonly Record<'step' | 'error', string>[]
}
export type Backup = BackupPart & { readonly instance: string }

const steps: Readonly<Record<string, string>> = { base: 'base backup', log: 'upload of the log' }

/** For each backup, uses the report of the process that archived most recently. */
export function selectBackups(view: ConsoleView): Backup[] {
  const rows = readSections<BackupPart>(view, 'backups/').map(({ part, instance }) => ({
    ...part,
    instance,
  }))
  const rank = ({ untilMs = 0, failures = [] }: Backup): number => untilMs + failures.length
  return [...groupBy(rows, ({ name }) => name).values()].map((all) =>
    all.reduce((a, b) => (rank(b) > rank(a) ? b : a)),
  )
}

export function isLogOverdue({ untilMs = 0, logEveryMs }: Backup, nowMs: number): boolean {
  return nowMs - untilMs > 3 * logEveryMs + 10_000
}

export function describeFailures({ name, failures = [] }: Backup): string[] {
  return failures.map(({ step, error }) => `The ${steps[step] ?? step} of ${name} fails: ${error}`)
}
