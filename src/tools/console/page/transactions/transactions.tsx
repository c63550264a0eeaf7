/**
 * The stored transactions by name and status, and a search by id or tag.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { FindResult } from '../../work/stored-work.ts'
import type { WorkEntry, WorkName } from '../../work/types.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { type Column, ColumnTable, TableHead } from '../parts/column-table.tsx'
import { Copy } from '../parts/copy.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatCount, formatDuration } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { EntryPage } from '../work/detail.tsx'
import { WorkNames } from '../work/names.tsx'
import { EntryStatus, Failure, statusText } from '../work/parts.tsx'
import { namesByKind, useWork } from '../work/requests.ts'
import { selectOrphans } from './reported.ts'

export const transactionNames = (): readonly WorkName[] =>
  namesByKind.value.saga?.output?.names ?? []

export function Transactions({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const text = search.trim()
  const hasName = transactionNames().some(({ name }) => matches(text, name))
  return (
    <>
      <Head title="Transactions">
        <Search label="Id, tag or name" text={search} change={setSearch} />
      </Head>
      <Orphans view={view} />
      {text !== '' && <StoredWithId id={text} isOnly={!hasName} />}
      {(text === '' || hasName) && <WorkNames kind="saga" search={text} />}
    </>
  )
}

/** @param id `NAME/ID`. */
export function TransactionPage({ id }: { readonly id: string }): JSX.Element {
  const [name = '', ...rest] = id.split('/')
  return <EntryPage kind="saga" name={name} id={rest.join('/')} />
}

/** The overview's panel. */
export function TransactionCounts({ view }: { readonly view: ConsoleView }): JSX.Element {
  const names = transactionNames()
  const count = (status: string, classes = 'num'): Column<WorkName> => [
    statusText(status),
    ({ name, counts }) => (
      <a href={workHref({ kind: 'saga', name }, { status })}>
        {counts[status] === undefined ? 'list' : formatCount(counts[status])}
      </a>
    ),
    classes,
  ]
  return (
    <Panel
      id="sagas"
      title="Transactions"
      size="c8"
      aside={<a href={hrefOf('transactions')}>all statuses</a>}
    >
      {names.length === 0 ? (
        <EmptyState title="None yet">
          {view.page ? <a href={view.page}>Use the application</a> : 'Start a saga'}, and its
          transactions appear here.
        </EmptyState>
      ) : (
        <ColumnTable<WorkName>
          label="Transactions"
          rows={names}
          keyOf={({ name }) => name}
          columns={[
            ['name', ({ name }) => <a href={workHref({ kind: 'saga', name })}>{name}</a>, 'wraps'],
            count('running'),
            count('parked', 'num w'),
            count('rolled-back', 'num w'),
            count('committed'),
          ]}
        />
      )}
    </Panel>
  )
}

/** The prepared branches that no record owns, as the recovery scans of running processes report them. */
function Orphans({ view }: { readonly view: ConsoleView }): JSX.Element | null {
  const orphans = selectOrphans(view)
  if (orphans.length === 0) return null
  return (
    <Panel id="orphans" title="Prepared branches that no record owns">
      <p class="q">
        They hold their locks. Start the coordinator that has their records, or use{' '}
        <code>holdfast transactions end-branch</code>.
      </p>
      <table aria-label="Prepared branches">
        <TableHead headings={['branch', ['in a database of', 'w'], ['age', 'num']]} />
        <tbody>
          {orphans.map(({ branch, name, startedAtMs }) => (
            <tr key={branch}>
              <th scope="row" class="mono reason">
                {branch} <Copy what="branch" text={branch} />
              </th>
              <td class="w">{name}</td>
              <td class="num">{formatDuration(Math.max(0, view.nowMs - startedAtMs))}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Panel>
  )
}

const typingMs = 250

/**
 * The stored transactions whose id or tag is exactly the text in the search field.
 * @param isOnly the page has nothing else to show, so an empty result is shown too.
 */
function StoredWithId(props: {
  readonly id: string
  readonly isOnly: boolean
}): JSX.Element | null {
  const [id, setId] = useState(props.id)
  useEffect(() => {
    const timer = setTimeout(() => setId(props.id), typingMs)
    return () => clearTimeout(timer)
  }, [props.id])
  const { output, error } = useWork<FindResult>('find', { id }, 5_000)
  const failure = error ?? output?.failures.find(({ kind }) => kind === 'saga')?.message
  if (failure !== undefined) return <Failure error={failure} />
  const entries = output?.entries.filter(({ kind }) => kind === 'saga')
  if (entries === undefined || (entries.length === 0 && !props.isOnly)) return null
  return (
    <Panel id="with-id" title="Stored with this id or tag">
      {entries.length === 0 ? (
        <EmptyState title="None">
          The search takes a whole id, or a tag such as order=42.
        </EmptyState>
      ) : (
        <ColumnTable<WorkEntry>
          label="Stored transactions with this id or tag"
          rows={entries}
          keyOf={({ name, id }) => `${name}/${id}`}
          columns={[
            ['id', (entry) => <a href={workHref(entry)}>{entry.id}</a>, 'reason'],
            ['name', ({ name }) => name, 'reason'],
            ['status', (entry) => <EntryStatus entry={entry} />],
            ['reason', ({ error }) => error, 'w reason'],
            ['since', ({ atMs }) => <When atMs={atMs} />, 'w'],
          ]}
        />
      )}
    </Panel>
  )
}
