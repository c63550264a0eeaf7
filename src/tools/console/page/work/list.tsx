/**
 * The entries of one name: status tabs, filters, pages, selection and bulk actions.
 *
 * `FilteredList` reads the filter from the address, and shows one of three views: entries grouped by their error, the results
 * of a search that reads row by row, or pages. A new filter mounts the view anew, which clears its selection.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { sharesIds } from '../../work/results.ts'
import { anyStatus } from '../../work/search/report.ts'
import type { WorkEntry, WorkKind, WorkName, WorkStatus } from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { changeQuery, route, workHref } from '../frame/route.ts'
import { EmptyState } from '../parts/panel.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { Pick } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { Activity } from '../runs/run-parts.tsx'
import { EntryLabels, Preview } from '../search/conditions.tsx'
import { ErrorGroups } from '../search/error-groups.tsx'
import { isNarrowed, needsSearch, toParameters } from '../search/filter-parameters.ts'
import { SearchProgress, type SearchScope } from '../search/search-progress.tsx'
import { useSearch } from '../search/use-search.ts'
import { Actions, toTarget } from './actions.tsx'
import { useCursors, useEntries } from './entries.ts'
import { Filters, filterKeyOf, Tabs, useFilter } from './filters.tsx'
import { kinds } from './kinds.ts'
import { Failure, Flags, Status, statusText } from './parts.tsx'
import { brokerPollMs, revision, toQueryString, useNames } from './requests.ts'

interface WorkListProps {
  readonly kind: WorkKind
  readonly name: string
}

/** A panel that any page can hold. */
export function WorkList({ kind, name }: WorkListProps): JSX.Element {
  const { output, error } = useNames(kind)
  // A name that the store does not list can still have entries.
  const of = output?.names.find((item) => item.name === name) ?? { name, counts: {}, actions: [] }
  return (
    <section class="panel work" aria-label={`${kinds[kind].title} of ${name}`}>
      <Failure error={error} />
      {output && <FilteredList key={name} kind={kind} of={of} statuses={output.statuses} />}
      {!output && !error && <p class="q">Loading …</p>}
    </section>
  )
}

const brokerStatuses: readonly WorkStatus[] = [{ status: 'dead', tone: 'bad', actions: ['retry'] }]

/** A broker lists no queues, so the count comes from a process. */
export function BrokerLetters(props: {
  readonly name: string
  readonly count: number
}): JSX.Element {
  const { name, count } = props
  useEffect(() => {
    revision.value += 1
  }, [count])
  const of = { name, counts: { dead: count }, actions: [] }
  return (
    <section class="panel work" aria-label={`Dead letters of ${name}`}>
      <FilteredList key={name} kind="message" of={of} statuses={brokerStatuses} />
    </section>
  )
}

function FilteredList(props: {
  readonly kind: WorkKind
  readonly of: WorkName
  readonly statuses: readonly WorkStatus[]
}): JSX.Element {
  const { kind, of } = props
  const isSearchable = kind === 'job' || kind === 'workflow'
  const statuses = isSearchable ? [...props.statuses, allStatuses] : props.statuses
  const filter = useFilter(statuses, of)
  const { tone, actions = [] } = statuses.find(({ status }) => status === filter.status) ?? {}
  const mayRetry = kind === 'job' && (filter.status === 'delayed' || filter.status === 'waiting')
  const hasErrors = tone === 'bad' || mayRetry
  const isGrouped = hasErrors && route.value.query.get('view') === 'errors'
  const List = needsSearch(filter) ? SearchResults : PagedList
  const View = isGrouped ? ErrorGroups : List
  return (
    <>
      <Tabs statuses={statuses} of={of} chosen={filter.status} />
      <Filters filter={filter} isSearchable={isSearchable}>
        {hasErrors && (
          <Pick
            label="View"
            choices={views}
            chosen={isGrouped ? 'errors' : ''}
            choose={(view) => changeQuery({ view, error: '', status: filter.status })}
          />
        )}
      </Filters>
      <View
        key={toQueryString(toParameters(filter))}
        kind={kind}
        of={of}
        filter={filter}
        statuses={statuses}
        actions={actions}
      />
    </>
  )
}

const allStatuses: WorkStatus = { status: anyStatus, tone: 'idle', actions: [] }
const views = [
  { key: '', text: 'List' },
  { key: 'errors', text: 'Group by error' },
]

interface ListProps extends SearchScope {
  readonly statuses: readonly WorkStatus[]
}

function PagedList(props: ListProps): JSX.Element {
  const { kind, of, filter } = props
  const [cursors, setCursors] = useCursors(`${filter.status} ${filterKeyOf(route.value.query)}`)
  const [selected, select] = useState<readonly WorkEntry[]>([])
  const everyMs = props.statuses === brokerStatuses ? brokerPollMs : undefined
  const list = { kind, name: of.name, ...toParameters(filter) }
  const {
    entries = [],
    next,
    error,
    isSearching,
    isPartial,
  } = useEntries(list, cursors.at(-1), selected.length > 0, everyMs)
  const turn = (to: readonly string[]): void => {
    select([])
    setCursors(to)
  }
  return (
    <>
      <Failure error={error} />
      <SelectableRows
        {...props}
        entries={entries}
        selected={selected}
        select={select}
        done={() => turn([])}
      />
      {isSearching && !error && <p class="none">Loading …</p>}
      {entries.length === 0 && !isSearching && !error && (
        <NoEntries {...props} isLater={cursors.length > 0} isPartial={next !== undefined} />
      )}
      {isPartial && (
        <p class="more">Not all of the store has been checked, so entries may be missing.</p>
      )}
      <Pager cursors={cursors} next={isSearching ? undefined : next} turn={turn} />
    </>
  )
}

function SearchResults(props: ListProps): JSX.Element {
  const { kind, of, filter } = props
  const [selected, select] = useState<readonly WorkEntry[]>([])
  const search = useSearch({ kind, name: of.name, ...toParameters(filter) })
  const { entries, phase, error } = search
  return (
    <>
      <Failure error={error} />
      <SearchProgress {...props} search={search} />
      <SelectableRows
        {...props}
        entries={entries}
        selected={selected}
        select={select}
        done={() => select([])}
      />
      {entries.length === 0 && phase === 'done' && <NoEntries {...props} />}
    </>
  )
}

function NoEntries(
  props: ListProps & { readonly isLater?: boolean; readonly isPartial?: boolean },
): JSX.Element {
  const { kind, filter, statuses, isLater, isPartial } = props
  const isAny = filter.status === anyStatus
  const words = ['No', isLater && 'more', !isAny && statusText(filter.status), kinds[kind].many]
  return (
    <EmptyState title={[...words, isPartial && 'so far'].filter(Boolean).join(' ')}>
      {isNarrowed(filter) ? 'None matches the filter. ' : 'The list updates by itself.'}
      {isNarrowed(filter) && !isAny && statuses.includes(allStatuses) && (
        <button type="button" class="small" onClick={() => changeQuery({ status: anyStatus })}>
          Look in all statuses
        </button>
      )}
    </EmptyState>
  )
}

/** The rows, and the actions on those that are selected or on all that match. */
function SelectableRows(
  props: ListProps & {
    readonly entries: readonly WorkEntry[]
    /** As they were when they were ticked. */
    readonly selected: readonly WorkEntry[]
    select(entries: readonly WorkEntry[]): void
    done(): void
  },
): JSX.Element | null {
  const { kind, of, filter, statuses, entries, selected, select, done } = props
  const { one, many } = kinds[kind]
  if (entries.length === 0) return null
  const isAny = filter.status === anyStatus
  const actionsOf = (status: string) =>
    statuses.find((item) => item.status === status)?.actions ?? []
  // Entries of several statuses get only the actions that all of them allow.
  const actions = actionsOf(selected[0]?.status ?? filter.status).filter((action) =>
    selected.every(({ status }) => actionsOf(status).includes(action)),
  )
  const maySelect = mayAct() && (isAny || actions.length > 0)
  const matching = isNarrowed(filter) ? 'matching ' : ''
  const all = isAny
    ? `Select ${many}, or choose a status to act on all that match`
    : `All ${matching}${statusText(filter.status)} ${many}`
  return (
    <>
      {maySelect && (
        <div class="row bulk">
          <span class="q">{selected.length > 0 ? `${selected.length} selected` : all}</span>
          <Actions
            kind={kind}
            name={of.name}
            actions={actions}
            done={done}
            target={selected.length > 0 ? toTarget(selected) : { filter }}
            what={pluralize(selected.length, one, many)}
          />
        </div>
      )}
      <Rows entries={entries} hasStatus={isAny} {...(maySelect && { selected, select })} />
    </>
  )
}

export function Pager(props: {
  readonly cursors: readonly string[]
  readonly next: string | undefined
  turn(cursors: readonly string[]): void
}): JSX.Element | null {
  const { cursors, next, turn } = props
  if (cursors.length === 0 && next === undefined) return null
  return (
    <div class="row pager">
      <span class="q">Page {cursors.length + 1}</span>
      <button
        type="button"
        disabled={cursors.length === 0}
        onClick={() => turn(cursors.slice(0, -1))}
      >
        Previous
      </button>
      <button type="button" disabled={!next} onClick={() => next && turn([...cursors, next])}>
        Next
      </button>
    </div>
  )
}

/** The group has a label of its own. */
const summaryOf = ({ summary, group }: WorkEntry): string | undefined =>
  summary === `group ${group}` ? undefined : summary

const tailLength = 12

/** One line. A long id is cut in the middle, because ids often differ only at their end. */
function IdLink({ entry }: { readonly entry: WorkEntry }): JSX.Element {
  const { id } = entry
  const characters = [...id]
  return (
    <a class="id" href={workHref(entry)} title={id} aria-label={id}>
      {characters.length > 2 * tailLength ? (
        <>
          <span>{characters.slice(0, -tailLength).join('')}</span>
          {characters.slice(-tailLength).join('')}
        </>
      ) : (
        id
      )}
    </a>
  )
}

const keyOf = ({ kind, id, revision }: WorkEntry): string =>
  sharesIds(kind) ? `${revision} ${id}` : id

const includes = (entries: readonly WorkEntry[], entry: WorkEntry): boolean =>
  entries.some((other) => keyOf(other) === keyOf(entry))

function Rows(props: {
  readonly entries: readonly WorkEntry[]
  readonly hasStatus: boolean
  readonly selected?: readonly WorkEntry[]
  select?(entries: readonly WorkEntry[]): void
}): JSX.Element {
  const { entries, hasStatus, selected = [], select } = props
  const has = (field: keyof WorkEntry): boolean => entries.some((item) => item[field] !== undefined)
  const hasTime = has('atMs')
  const hasAttempts = has('attempts')
  const hasDue = has('dueAtMs') && !has('activity')
  const hasDetails = has('activity') || has('error') || has('preview') || entries.some(summaryOf)
  const time = (entries[0] && kinds[entries[0].kind].time) ?? 'since'
  const checkbox = (label: string, rows: readonly WorkEntry[]) =>
    select && (
      <input
        type="checkbox"
        aria-label={label}
        checked={rows.every((row) => includes(selected, row))}
        onChange={({ currentTarget }) => {
          const others = selected.filter((entry) => !includes(rows, entry))
          select(currentTarget.checked ? [...others, ...rows] : others)
        }}
      />
    )
  return (
    <table class="entries" aria-label="Entries">
      <thead>
        <tr>
          {select && <td class="box">{checkbox('Select this page', entries)}</td>}
          <th scope="col">id</th>
          {hasStatus && <th scope="col">status</th>}
          {hasDetails && <th scope="col">details</th>}
          {hasAttempts && (
            <th scope="col" class="num w">
              attempts
            </th>
          )}
          {hasDue && (
            <th scope="col" class="when">
              next run
            </th>
          )}
          {hasTime && (
            <th scope="col" class="when">
              {time}
            </th>
          )}
        </tr>
      </thead>
      <tbody>
        {entries.map((entry) => (
          <tr key={keyOf(entry)} data-entry={entry.id}>
            {select && <td class="box">{checkbox(`Select ${entry.id}`, [entry])}</td>}
            <th scope="row">
              <IdLink entry={entry} />
              <Flags entry={entry} />
              <EntryLabels entry={entry} />
            </th>
            {hasStatus && (
              <td class="status">
                <Status kind={entry.kind} status={entry.status} />
              </td>
            )}
            {hasDetails && (
              <td class="details">
                {entry.activity && <Activity of={entry.activity} />}
                {summaryOf(entry) && <p class="q">{entry.summary}</p>}
                {entry.error && <p title={entry.error}>{entry.error}</p>}
                <Preview entry={entry} />
              </td>
            )}
            {hasAttempts && <td class="num w">{entry.attempts}</td>}
            {hasDue && (
              <td class="when" data-label="next run">
                <When atMs={entry.dueAtMs} />
              </td>
            )}
            {hasTime && (
              <td class="when" data-label={time}>
                <When atMs={entry.atMs} />
              </td>
            )}
          </tr>
        ))}
      </tbody>
    </table>
  )
}
