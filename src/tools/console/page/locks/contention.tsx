/**
 * Contention: who waits for which lock, and the elections with their leaders and candidates.
 */
import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatTime } from '../parts/quantity.tsx'
import { Duration, Evict, Holders, LockName, Waiters } from './cells.tsx'
import type { LockRow } from './lock-rows.ts'

/** Only a leader that the console can reach can be asked to resign. */
function Resign({ name, holders: [leader] }: LockRow): JSX.Element | null {
  if (leader?.instance === undefined) return null
  const { instance, token } = leader
  return (
    <ActionButton
      instance={instance}
      command="elections/resign"
      input={{ name, token }}
      verb="Resign"
      title={`Ask ${instance} to resign from ${name}?`}
      say="Its work is told to stop, and the next candidate leads once it has. It stands again, and may be elected again."
      done={`${instance} resigns.`}
    />
  )
}

export function Contention(props: {
  readonly view: ConsoleView
  readonly rows: readonly LockRow[]
}): JSX.Element {
  const { view, rows } = props
  const contended = rows.filter(
    ({ kind, waiters = [] }) => kind !== 'election' && waiters.length > 0,
  )
  const elections = rows.filter(({ kind }) => kind === 'election')
  const formatChanges = (name: string): string =>
    view.events
      .filter(({ election }) => election === name)
      .slice(0, 3)
      .map(({ atMs, instance }) => `${formatTime(atMs)} ${instance}`)
      .join(', ')
  return (
    <>
      {contended.length > 0 && (
        <Panel id="waiters" title="Waiting">
          <ColumnTable
            label="Locks with waiters"
            rows={contended}
            keyOf={({ lease }) => lease}
            columns={[
              ['name', (row) => <LockName row={row} />, 'user-text'],
              ['holder', (row) => <Holders row={row} />, 'user-text w'],
              ['waiters', (row) => <Waiters row={row} />, 'user-text'],
            ]}
          />
        </Panel>
      )}
      {elections.length > 0 && (
        <Panel id="elections" title="Elections">
          <ColumnTable
            label="Elections"
            rows={elections}
            keyOf={({ lease }) => lease}
            columns={[
              ['name', (row) => <LockName row={row} />, 'user-text'],
              ['leader', (row) => <Holders row={row} />, 'user-text'],
              ['token', ({ holders }) => <span class="mono">{holders[0]?.token}</span>, 'num w'],
              ['leads for', ({ holders }) => <Duration ms={holders[0]?.heldMs} />, 'num w'],
              ['other candidates', (row) => <Waiters row={row} />, 'user-text w'],
              ['last changes', ({ name }) => formatChanges(name) || 'none seen', 'w'],
              [
                'actions',
                (row) => (
                  <div class="row">
                    <Resign {...row} />
                    <Evict row={row} />
                  </div>
                ),
                'acts',
              ],
            ]}
          />
        </Panel>
      )}
    </>
  )
}
