/**
 * How far a search has got, with the button that stops or continues it.
 */
import type { JSX } from 'preact'
import { anyStatus } from '../../work/search/report.ts'
import type { WorkFilter, WorkKind, WorkName } from '../../work/types.ts'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { When } from '../parts/when.tsx'
import { kinds } from '../work/kinds.ts'
import type { Search } from './use-search.ts'

export interface SearchScope {
  readonly kind: WorkKind
  readonly of: WorkName
  readonly filter: WorkFilter
}

export function countOf({ counts }: WorkName, status: string): number | undefined {
  if (status !== anyStatus) return counts[status]
  return Object.values(counts).reduce((sum, count) => sum + count, 0)
}

export function SearchProgress(props: SearchScope & { readonly search: Search }): JSX.Element {
  const { kind, of, filter, search } = props
  const { one, many } = kinds[kind]
  const { phase, progress, tally, entries } = search
  const { read = 0, unsearched = 0, reachedMs } = progress ?? {}
  const stored = of.isPartial ? undefined : countOf(of, filter.status)
  const total = stored === undefined ? undefined : Math.max(stored, read)
  // The store applies these, and does not count what they leave.
  const bound = (filter.tags ?? filter.fromMs ?? filter.toMs) === undefined ? '' : 'at most '
  const amount =
    phase === 'done' || total === undefined
      ? pluralize(read, one, many)
      : `${formatCount(read)} of ${bound}${pluralize(total, one, many)}`
  const [head, label, press] = (
    {
      running: ['Searching …', 'Stop', search.stop],
      stopped: ['Stopped.', 'Continue', search.resume],
      done: ['Done.', 'Search again', search.restart],
    } as const
  )[phase]
  return (
    <div class="row search-progress">
      <p role="status" aria-busy={phase === 'running'}>
        <b>{head}</b> Read {amount}
        {phase !== 'done' && reachedMs !== undefined && (
          <>
            , back to <When atMs={reachedMs} />
          </>
        )}
        .{tally === undefined && ` Found ${formatCount(entries.length)}.`}
        {unsearched > 0 && (
          <span class="warn">
            {' '}
            {pluralize(unsearched, 'input')} could not be searched: encrypted with another secret,
            damaged or too large.
          </span>
        )}
      </p>
      {phase !== 'done' && total !== undefined && (
        <progress aria-label="Read so far" max={total || 1} value={read} />
      )}
      <button type="button" onClick={press}>
        {label}
      </button>
    </div>
  )
}
