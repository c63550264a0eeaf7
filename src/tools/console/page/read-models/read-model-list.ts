/**
 * Merges what the processes report of each search index and projection, and derives its state.
 */
import type { SearchIndexStatus } from '../../../../features/search/lifecycle/status.ts'
import type { RecentEvent } from '../../publishing/sections.ts'
import { listReadErrors, memoizeByView, type Published, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { byName } from '../parts/rows.tsx'

export type ReadModelState =
  | 'unknown'
  | 'blocked'
  | 'keys parked'
  | 'rows failed'
  | 'behind'
  | 'rebuilding'
  | 'filling'
  | 'following'
  | 'serving'

export interface ReadModel<Status> {
  readonly name: string
  readonly state: ReadModelState
  /** Absent if no process could read it. */
  readonly report: Published<Status> | undefined
  /** Why the state is unknown. */
  readonly unknownBecause?: string
}

interface FailedKey {
  readonly aggregate: string
  readonly key: string
  readonly revision: number | undefined
  readonly error: string | undefined
}

/** What the page reads of `ProjectionSection`, whose module needs Node's types. */
export interface ProjectionStatus {
  readonly version?: number
  readonly rebuiltUpTo?: number
  readonly lagMs: number
  readonly sources?: readonly Readonly<Record<'position' | 'head', number>>[]
  readonly rebuild?: Readonly<Record<'version' | 'done' | 'total', number>>
  readonly blocked?: (FailedKey & { readonly isRebuild: boolean }) | undefined
  readonly parkedCount?: number
  readonly parked?: readonly (FailedKey & {
    readonly waiting: number
    readonly isAutomatic: boolean
  })[]
}

/** A longer lag is a finding. */
const behindMs = 60_000

interface Kind<Status> {
  readonly prefix: string
  /** @param others the reports of all responsive processes, the latest first. */
  merge(latest: Status, others: readonly Status[]): Status
  stateOf(status: Status): ReadModelState
}

function select<Status>(view: ConsoleView, kind: Kind<Status>): ReadModel<Status>[] {
  const { prefix, merge, stateOf } = kind
  const reports = readSections<Status>(view, prefix).sort(
    (a, b) => Number(a.old) - Number(b.old) || b.atMs - a.atMs,
  )
  const errors = listReadErrors(view).filter(({ section }) => section.startsWith(prefix))
  const sections = new Set([...reports, ...errors].map(({ section }) => section))
  return [...sections].sort(byName).map((section): ReadModel<Status> => {
    const name = section.slice(prefix.length)
    const own = reports.filter((report) => report.section === section)
    const [latest] = own
    if (latest === undefined || latest.old) {
      const failed = errors.find((one) => one.section === section)
      const unknownBecause = failed
        ? `${failed.instance} cannot read it: ${failed.error}`
        : 'No process that defines it answers.'
      return { name, state: 'unknown', report: latest, unknownBecause }
    }
    const fresh = own.flatMap(({ old, part }) => (old ? [] : [part]))
    const part = merge(latest.part, fresh)
    return { name, state: stateOf(part), report: { ...latest, part } }
  })
}

const indexes: Kind<SearchIndexStatus> = {
  prefix: 'searchIndexes/',
  /** During a deploy, each process reports the fill and the lag of its own generation. */
  merge(latest, all) {
    const newest = all.reduce((a, b) => (b.generation > a.generation ? b : a), latest)
    const sources = all.flatMap(({ source }) => source ?? [])
    if (sources.length === 0) return newest
    const worst = (figure: keyof (typeof sources)[number]): number =>
      Math.max(...sources.map((source) => source[figure]))
    const source = {
      lagMs: worst('lagMs'),
      waitingChanges: worst('waitingChanges'),
      failedRows: worst('failedRows'),
      rejectedRows: worst('rejectedRows'),
    }
    return { ...newest, source }
  },
  stateOf({ generation, serving, fill, source }) {
    if (source && source.failedRows > 0) return 'rows failed'
    if (source && source.lagMs > behindMs) return 'behind'
    if (fill) return generation === serving ? 'filling' : 'rebuilding'
    return source ? 'following' : 'serving'
  },
}

const projections: Kind<ProjectionStatus> = {
  prefix: 'projections/',
  /** Only the process that has tried an event knows its error. */
  merge(status, all) {
    const failed = all.flatMap(({ parked = [] }) => parked).filter(({ error }) => error)
    const parked = status.parked?.map((one) => ({
      ...one,
      error: failed.find(({ aggregate, key }) => aggregate === one.aggregate && key === one.key)
        ?.error,
    }))
    const blocked = all.find((one) => one.blocked)?.blocked
    return { ...status, blocked, ...(parked && { parked }) }
  },
  stateOf({ lagMs, blocked, parkedCount, rebuild }) {
    if (blocked) return 'blocked'
    if (lagMs > behindMs) return 'behind'
    if (parkedCount) return 'keys parked'
    return rebuild ? 'rebuilding' : 'following'
  },
}

export const selectIndexes = memoizeByView((view) => select(view, indexes))
export const selectProjections = memoizeByView((view) => select(view, projections))

const rowEvents = ['searchRowRejected', 'searchDocumentIncomplete', 'searchLoadFailed']

/** The status only counts the rows that an index has rejected, so these are the processes' latest reports. */
export function selectRowFailures(view: ConsoleView): (RecentEvent & { instance: string })[] {
  return readSections<readonly RecentEvent[]>(view, 'events')
    .flatMap(({ instance, part }) => part.map((event) => ({ ...event, instance })))
    .filter(({ name }) => rowEvents.includes(name))
    .sort((a, b) => b.atMs - a.atMs)
}
