/**
 * Reads the snapshot sections of processes. Any content can be missing, because a process may run another version or be
 * unresponsive.
 */
import { isFailure } from '../../server/view.ts'
import type { ConsoleView } from './view.ts'

export interface Published<Part> {
  readonly section: string
  readonly instance: string
  /** The wall time of the snapshot. */
  readonly atMs: number
  /** Whether the snapshot is stale, because its process is dead or unresponsive. */
  readonly old: boolean
  readonly part: Part
}

/** Selects sections by name, or by a prefix that ends in a slash. */
export function readSections<Part>(view: ConsoleView, name: string): Published<Part>[] {
  const { snapshots, silentSnapshots } = view
  return view.processes.flatMap(({ instance, answeredAtMs: atMs = 0 }) => {
    const fresh = snapshots[instance]
    return Object.entries(fresh ?? silentSnapshots[instance] ?? {})
      .filter(([section]) => (name.endsWith('/') ? section.startsWith(name) : section === name))
      .filter(([, part]) => typeof part === 'object' && part !== null && !isFailure(part))
      .map(([section, part]) => {
        return { section, instance, atMs, old: fresh === undefined, part: part as Part }
      })
  })
}

/** Lists the sections that responsive processes failed to read, usually because of an engine failure. */
export function listReadErrors(
  view: ConsoleView,
): Record<'section' | 'instance' | 'error', string>[] {
  return Object.entries(view.snapshots).flatMap(([instance, sections]) =>
    Object.entries(sections).flatMap(([section, part]) =>
      isFailure(part) ? [{ section, instance, error: part.error }] : [],
    ),
  )
}

/** Keeps the latest report of each section that several processes publish. */
export function latestBySection<Part>(parts: readonly Published<Part>[]): Published<Part>[] {
  const latest = new Map<string, Published<Part>>()
  for (const entry of parts) {
    if (entry.atMs > (latest.get(entry.section)?.atMs ?? -1)) latest.set(entry.section, entry)
  }
  return [...latest.values()]
}

export function memoizeByView<Result>(
  read: (view: ConsoleView) => Result,
): (view: ConsoleView) => Result {
  const cache = new WeakMap<ConsoleView, Result>()
  return (view) => {
    const result = cache.has(view) ? (cache.get(view) as Result) : read(view)
    cache.set(view, result)
    return result
  }
}

/** `Map.groupBy`, with a type that says that no group is empty. */
export function groupBy<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): Map<string, [Item, ...Item[]]> {
  return Map.groupBy(items, keyOf) as Map<string, [Item, ...Item[]]>
}
