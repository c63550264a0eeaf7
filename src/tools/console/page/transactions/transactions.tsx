/**
 * Transactions: those in the store by name and status, and the recent ones of running processes as bars on one time scale.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { type ConsoleView, session } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import {
  AsOf,
  formatCount,
  formatDuration,
  pluralize,
  Quantity,
  timeParts,
} from '../parts/quantity.tsx'
import { More, matches, Pick, rowsMax, Search } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { WorkNames } from '../work/names.tsx'
import { namesByKind } from '../work/requests.ts'
import { Orphans } from './orphans.tsx'
import { Bar, kinds, Progress } from './progress.tsx'
import { StoredWithId } from './stored-with-id.tsx'
import {
  type Group,
  lengthMs,
  selectTransactions,
  type TransactionRow,
} from './transaction-list.ts'

type Filter = Group | 'all' | 'rolled-back'

const matchesFilter = (filter: Filter, { group, status }: TransactionRow): boolean =>
  filter === 'rolled-back'
    ? status === 'compensated' || status === 'cancelled'
    : filter === 'all' || group === filter

export function Transactions({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [filter, setFilter] = useState<Filter>('all')
  const [search, setSearch] = useState('')
  const all = selectTransactions(view)
  const count = (group: Group): number => all.filter((row) => row.group === group).length
  const visible = all.filter(
    (row) => matchesFilter(filter, row) && matches(search, row.id, row.name),
  )
  const choices = [
    { key: 'all', text: 'All' },
    { key: 'stuck', text: `Stuck ${formatCount(count('stuck'))}` },
    { key: 'open', text: `Under way ${formatCount(count('open'))}` },
    { key: 'rolled-back', text: 'Rolled back' },
    { key: 'ended', text: 'Ended' },
  ] as const
  const stuck = count('stuck')
  const readsStore = session.value?.readsStore === true
  const id = search.trim()
  const hasName = namesByKind.value.saga?.output?.names.some(({ name }) => matches(id, name))
  return (
    <>
      <Head
        title={stuck === 0 ? 'Transactions' : `${pluralize(stuck, 'transaction')} cannot go on`}
      >
        <Search label="Id or name" text={search} change={setSearch} />
      </Head>
      <Orphans view={view} />
      {readsStore && id !== '' && <StoredWithId id={id} />}
      {readsStore && (id === '' || hasName) && <WorkNames kind="saga" search={id} />}
      <Panel
        id="recent"
        title="Recent, in running processes"
        aside={
          <Pick label="Show" choices={choices} chosen={filter} choose={(key) => setFilter(key)} />
        }
      >
        {visible.length === 0 ? (
          <EmptyState title={all.length === 0 ? 'None at the moment' : 'None like that'}>
            Each process reports those under way, and the last 50 that ended.
          </EmptyState>
        ) : (
          <Table list={visible.slice(0, rowsMax)} nowMs={view.nowMs} />
        )}
        <More of={visible.length} shown={rowsMax} />
      </Panel>
    </>
  )
}

export function Table(props: {
  readonly list: readonly TransactionRow[]
  readonly nowMs: number
  /** Without the name, where there is little room. */
  readonly short?: boolean
}): JSX.Element {
  const { list, nowMs, short = false } = props
  // One that is stuck for hours would leave all others no width.
  const moving = list.filter(({ group }) => group !== 'stuck')
  const longestMs = Math.max(50, ...moving.map((row) => lengthMs(row, nowMs)))
  return (
    <>
      <p class="keys w">
        {kinds.map((kind) => (
          <span class="key" key={kind}>
            <span class="bar">
              <i class={kind} />
            </span>
            {kind}
          </span>
        ))}
        <span class="q">whole width: {formatDuration(longestMs)}</span>
      </p>
      <table aria-label="Transactions">
        <thead>
          <tr>
            <th scope="col">id</th>
            {!short && (
              <th scope="col" class="w">
                name
              </th>
            )}
            <th scope="col">state</th>
            <th scope="col" class="w steps-column">
              steps
            </th>
            {!short && (
              <th scope="col" class="w">
                began
              </th>
            )}
            <th scope="col" class="num">
              took
            </th>
          </tr>
        </thead>
        <tbody>
          {list.map((row) => (
            <tr
              key={row.key}
              class={`${row.group === 'stuck' ? 'hot b' : ''} ${row.old && row.group !== 'ended' ? 'old' : ''}`}
              data-saga={row.id}
              data-status={row.status}
            >
              <th scope="row" class="mono id">
                <a href={hrefOf('transactions', row.key)} title={row.id}>
                  {row.id}
                </a>
                <AsOf old={row.old && row.group !== 'ended'} atMs={row.atMs} />
              </th>
              {!short && <td class="w reason">{row.name}</td>}
              <td class="reason">
                <Progress of={row} />
              </td>
              <td class="w">
                <Bar of={row} longestMs={Math.max(longestMs, lengthMs(row, nowMs))} nowMs={nowMs} />
              </td>
              {!short && (
                <td class="w">
                  <When atMs={row.startedAtMs} />
                </td>
              )}
              <td class="num">
                <Quantity of={timeParts(lengthMs(row, nowMs))} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </>
  )
}
