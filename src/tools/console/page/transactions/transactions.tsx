/**
 * The stored transactions by name and status, and a search by id or tag.
 */
import type { JSX } from 'preact'
import type { WorkName } from '../../work/types.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatCount } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import { EntryPage } from '../work/detail.tsx'
import { WorkNames } from '../work/names.tsx'
import { statusText } from '../work/parts.tsx'
import { namesByKind } from '../work/requests.ts'
import { Orphans } from './orphans.tsx'
import { StoredWithId } from './stored-with-id.tsx'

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
