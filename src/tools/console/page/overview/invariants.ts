/**
 * The latest results of the application's continuous invariant checks.
 */
import { readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'

export interface Check {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

export interface Checks {
  readonly atMs: number
  /** Whether the results are stale. */
  readonly old: boolean
  readonly checks: readonly Check[]
}

export function selectChecks(view: ConsoleView): Checks | undefined {
  const parts = readSections<{ readonly checks?: readonly Check[] }>(view, 'invariants')
  const [latest] = parts
    .filter(({ part }) => part.checks !== undefined)
    .sort((a, b) => b.atMs - a.atMs)
  return latest && { atMs: latest.atMs, old: latest.old, checks: latest.part.checks ?? [] }
}

export function selectViolations(view: ConsoleView): readonly { title: string; detail: string }[] {
  const broken = selectChecks(view)?.checks.filter(({ ok }) => !ok) ?? []
  return broken.map(({ name, detail }) => ({ title: titleOf(name), detail }))
}

/** `money-conserved` → `Money conserved`. */
export function titleOf(name: string): string {
  const words = name.replaceAll('-', ' ')
  return words.charAt(0).toUpperCase() + words.slice(1)
}
