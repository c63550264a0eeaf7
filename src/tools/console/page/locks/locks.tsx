/**
 * The page of locks and leaders: the holders, their remaining time, and the state of the cluster.
 */

import type { JSX } from 'preact'
import type { LockList } from '../../work/locks/types.ts'
import { type ConsoleView, session } from '../data/view.ts'
import { useAddressFlag, useAddressText } from '../frame/address-state.ts'
import { TableHead } from '../parts/column-table.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatDuration, pluralize } from '../parts/quantity.tsx'
import { More, rowsMax, Search } from '../parts/rows.tsx'
import { Failure } from '../work/parts.tsx'
import { useWork } from '../work/requests.ts'
import { Duration, Evict, Holders, LockName } from './cells.tsx'
import { ClusterPanel } from './cluster.tsx'
import { Contention } from './contention.tsx'
import { selectCluster } from './lock-list.ts'
import { type LockRow, selectLockRows } from './lock-rows.ts'

/** An older list is not presented as the current state. */
const lagMaxMs = 2_000

export function Locks({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [text, setText] = useAddressText('q')
  const [withInternal, setWithInternal] = useAddressFlag('internal')
  const readsStore = session.value?.readsStore === true
  const { output, error } = useWork<LockList>(readsStore ? 'locks' : undefined, {
    text,
    internal: withInternal ? 1 : undefined,
    limit: rowsMax,
  })
  const list = error === undefined ? output : undefined
  const failure = readsStore
    ? (error ?? list?.failure?.message)
    : 'this console has no connection to it'
  const { more = 0, hidden = 0, lagMs = Number.POSITIVE_INFINITY } = list ?? {}
  const isCurrent = lagMs <= lagMaxMs
  const rows = selectLockRows(view, list, { text, withInternal })
  // If the store has more locks than it has listed, those that only processes report may be among them, and must not count twice.
  const held = rows.filter(
    ({ kind, holders, isStored }) =>
      kind !== 'election' && holders.length > 0 && (isStored || more === 0),
  )
  const total = held.length + more
  const cluster = selectCluster(view)
  const isLeaderless = cluster !== undefined && cluster.leader === undefined
  return (
    <>
      <Head
        title={isLeaderless ? 'The cluster has no leader: locks are refused' : 'Locks and leaders'}
        say="A larger token always means a later holder."
      >
        <Search label="Name or key" text={text} change={setText} />
      </Head>
      <Failure
        error={
          failure === undefined
            ? undefined
            : `The store cannot be read, so locks may be missing here: ${failure}`
        }
      />
      <Panel
        id="held"
        title="Held now"
        aside={isCurrent || total > 0 ? pluralize(total, 'lock') : 'unknown'}
      >
        {held.length > 0 && <HeldLocks rows={held.slice(0, rowsMax)} />}
        {total === 0 && isCurrent && (
          <EmptyState title={text === '' ? 'Nothing is locked' : 'None like that'}>
            A lock appears here while a process holds it.
          </EmptyState>
        )}
        <More of={total} shown={Math.min(held.length, rowsMax)} />
        {failure === undefined && !isCurrent && <p class="more">{describeScan(list)}</p>}
        <p class="more">
          <label class="row">
            <input
              type="checkbox"
              checked={withInternal}
              onChange={() => setWithInternal(!withInternal)}
            />
            Show Holdfast’s own leases{hidden > 0 && ` (${hidden} hidden)`}
          </label>
        </p>
      </Panel>
      <Contention view={view} rows={rows} />
      {cluster && <ClusterPanel cluster={cluster} />}
    </>
  )
}

function describeScan(list: LockList | undefined): string {
  if (list === undefined) return 'Reading the store …'
  return list.lagMs === undefined
    ? 'Only a part of the store has been read so far, so locks may be missing.'
    : `The store is large or slow: locks of the last ${formatDuration(list.lagMs)} may be missing.`
}

function HeldLocks({ rows }: { readonly rows: readonly LockRow[] }): JSX.Element {
  return (
    <>
      <table aria-labelledby="held">
        <TableHead
          headings={[
            'name',
            'holder',
            ['token', 'num w'],
            ['held for', 'num w'],
            ['ends in', 'num'],
            ['actions', 'acts'],
          ]}
        />
        <tbody>
          {rows.map((row) => {
            const { token, heldMs, remainingMs } = row.holders.at(-1) ?? {}
            return (
              <tr key={row.lease} data-lock={row.lease} data-token={token}>
                <th scope="row" class="user-text">
                  <LockName row={row} />
                </th>
                <td class="user-text">
                  <Holders row={row} />
                </td>
                <td class="num w mono">{token ?? 'none'}</td>
                <td class="num w">
                  <Duration ms={heldMs} />
                </td>
                <td class="num" data-ends>
                  <Duration ms={remainingMs} />
                </td>
                <td class="acts">
                  <Evict row={row} />
                </td>
              </tr>
            )
          })}
        </tbody>
      </table>
      <p class="more">
        “ends in”: how long after its holder dies another process may take over. A living holder
        renews it. Where a key has several holders, the figures are those of the oldest.
      </p>
    </>
  )
}
