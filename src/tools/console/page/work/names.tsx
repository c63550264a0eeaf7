/**
 * The names of one kind with their counts, and the page of one name.
 */

import type { JSX } from 'preact'
import type { WorkKind, WorkName } from '../../work/types.ts'
import { NameForms } from '../forms/buttons.tsx'
import { useAddressText } from '../frame/address-state.ts'
import { workHref } from '../frame/route.ts'
import { HistoryCharts, hasHistory } from '../history/history-charts.tsx'
import { LastHour, useLastHour } from '../history/last-hour.tsx'
import { EmptyState, Head } from '../parts/panel.tsx'
import { formatCount } from '../parts/quantity.tsx'
import { byName, More, matches, Search } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { WorkersOfName } from '../workers/workers.tsx'
import { Actions } from './actions.tsx'
import { kinds } from './kinds.ts'
import { WorkList } from './list.tsx'
import { Obstacles } from './obstacles.tsx'
import { FactValue, Failure, Status, statusText } from './parts.tsx'
import { namesByKind, useNames } from './requests.ts'

const namesMax = 200

export function KindPage({ kind }: { readonly kind: WorkKind }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  return (
    <>
      <Head title={kinds[kind].title}>
        <Search label="Name" text={search} change={setSearch} />
      </Head>
      <WorkNames kind={kind} search={search} />
    </>
  )
}

/** A panel that any page can hold. Each count links to its list. */
export function WorkNames(props: {
  readonly kind: WorkKind
  readonly search?: string
}): JSX.Element {
  const { kind, search = '' } = props
  const { output, error } = useNames(kind)
  const lastHour = useLastHour(kind)
  const { statuses = [], names: all = [] } = output ?? {}
  const names = all
    .filter(({ name }) => matches(search, name))
    .sort((one, other) => byName(one.name, other.name))
  const row = ({ name, counts, isPartial, isPaused, facts }: WorkName) => (
    <tr key={name} data-name={name}>
      <th scope="row">
        <a href={workHref({ kind, name })}>{name}</a> {isPaused && <Status status="paused" />}
        <FactLine facts={facts} />
      </th>
      {hasHistory(kind) && (
        <td class="trend">{lastHour.byName && <LastHour history={lastHour.byName.get(name)} />}</td>
      )}
      {statuses.map(({ status, tone }) => {
        const count = counts[status]
        const isEmpty = count === 0 && !isPartial
        return (
          <td key={status} class={isEmpty ? 'num q w' : 'num'} data-label={statusText(status)}>
            {isEmpty ? (
              0
            ) : (
              <a
                class={count && tone === 'bad' ? 'bad' : ''}
                href={workHref({ kind, name }, { status })}
              >
                {count === undefined ? 'list' : `${formatCount(count)}${isPartial ? '+' : ''}`}
              </a>
            )}
          </td>
        )
      })}
    </tr>
  )
  return (
    <section class="panel work" aria-label={`Stored ${kinds[kind].many}`}>
      <Failure error={error ?? lastHour.error} />
      {!output && !error && <p class="q">Loading …</p>}
      {output && names.length === 0 && (
        <EmptyState
          title={all.length > 0 ? 'No name matches' : `No ${kinds[kind].title.toLowerCase()} yet`}
        >
          {kinds[kind].hint}
        </EmptyState>
      )}
      {names.length > 0 && (
        <table class="entries names" aria-label="Names">
          <thead>
            <tr>
              <th scope="col">name</th>
              {hasHistory(kind) && <th scope="col">last hour</th>}
              {statuses.map(({ status }) => (
                <th key={status} scope="col" class="num">
                  {statusText(status)}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>{names.slice(0, namesMax).map(row)}</tbody>
        </table>
      )}
      <More of={names.length} shown={namesMax} />
    </section>
  )
}

function FactLine({ facts = [] }: Pick<WorkName, 'facts'>): JSX.Element | null {
  if (facts.length === 0) return null
  return (
    <small class="fact-line">
      {facts.map((fact) => (
        <span key={fact.label}>
          {fact.label}: <FactValue fact={fact} />
        </span>
      ))}
    </small>
  )
}

/** Scrolls to a panel below the list. The fragment of the address is taken by the route. */
function Jump({ to, text }: { readonly to: string; readonly text: string }): JSX.Element {
  function jump(): void {
    const heading = document.getElementById(to)
    heading?.setAttribute('tabindex', '-1')
    heading?.focus({ preventScroll: true })
    heading?.scrollIntoView({ block: 'center' })
  }
  return (
    <button type="button" onClick={jump}>
      {text} <span aria-hidden="true">↓</span>
    </button>
  )
}

export function NamePage(props: { readonly kind: WorkKind; readonly name: string }): JSX.Element {
  const { kind, name } = props
  const { page, title } = kinds[kind]
  const of = namesByKind.value[kind]?.output?.names.find((each) => each.name === name)
  const hasWorkers = kind === 'job' || kind === 'workflow'
  return (
    <>
      <Head up={[page, title]} title={name} say={<FactLine facts={of?.facts} />}>
        {hasHistory(kind) && <Jump to="history" text="Charts" />}
        {hasWorkers && <Jump to="workers" text="Workers" />}
        {of && <NameForms kind={kind} of={of} />}
        <Actions kind={kind} name={name} target={{}} what={name} actions={of?.actions ?? []} />
      </Head>
      {of?.isPaused && (
        <div class="note warn">
          <Status status="paused" />
          <div>
            No process starts work of this name until{' '}
            {of.pausedUntilMs === undefined ? 'it is resumed' : <When atMs={of.pausedUntilMs} />}.
          </div>
        </div>
      )}
      <Obstacles kind={kind} name={name} />
      <WorkList kind={kind} name={name} />
      {hasHistory(kind) && <HistoryCharts kind={kind} name={name} />}
      {hasWorkers && <WorkersOfName name={name} />}
    </>
  )
}
