/**
 * What only running processes know about transactions. Everything about a transaction itself comes from the store.
 */
import { readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'

interface Owned {
  readonly name: string
  readonly id: string
}

interface Orphan {
  readonly name: string
  readonly branch: string
  readonly startedAtMs: number
}

interface Section {
  readonly running?: readonly Owned[]
  readonly orphans?: readonly Orphan[]
  readonly unclaimable?: Readonly<Record<string, number>>
}

const partsOf = (view: ConsoleView) =>
  ['sagas', 'commits'].flatMap((section) => readSections<Section>(view, section))

/** The transactions that a process is running. */
export const selectOwned = (view: ConsoleView, instance: string): readonly Owned[] =>
  partsOf(view).flatMap((item) => (item.instance === instance && item.part.running) || [])

/** Counts the due sagas whose definition a process lacks, by `name@version`. */
export function selectUnclaimable(view: ConsoleView): ReadonlyMap<string, number> {
  return new Map(partsOf(view).flatMap(({ part }) => Object.entries(part.unclaimable ?? {})))
}

/** Prepared branches without a record, the oldest first. */
export function selectOrphans(view: ConsoleView): readonly Orphan[] {
  const all = partsOf(view).flatMap(({ part, old }) => (old ? [] : (part.orphans ?? [])))
  return [...new Map(all.map((orphan) => [orphan.branch, orphan])).values()].sort(
    (a, b) => a.startedAtMs - b.startedAtMs,
  )
}
