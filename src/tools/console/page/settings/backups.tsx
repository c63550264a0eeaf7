/**
 * Backups: how far back each reaches, how old its log and its last drill are, and what fails.
 */
import type { JSX } from 'preact'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { EmptyState, Panel } from '../parts/panel.tsx'
import { formatTime, timeParts } from '../parts/quantity.tsx'
import { act } from '../processes/operate.ts'
import { type Backup, describeFailures, isLogOverdue, selectBackups } from './backup-list.ts'

const formatDateTime = (ms: number): string =>
  `${new Date(ms).toLocaleDateString('en', { month: 'short', day: 'numeric' })}, ${formatTime(ms)}`

export function Backups({ view }: { readonly view: ConsoleView }): JSX.Element {
  const rows = selectBackups(view)
  const ago = (ms?: number): string =>
    ms ? `${timeParts(view.nowMs - ms).join(' ')} ago` : 'never'
  const archived = (backup: Backup) => (
    <span class={isLogOverdue(backup, view.nowMs) ? 'bad' : ''}>{ago(backup.untilMs)}</span>
  )
  if (rows.length === 0) {
    return (
      <Panel id="backups" title="Backups">
        <EmptyState title="Nothing is backed up">
          {"Define one with backup(node, 'orders', { from, to, everyMs, retainMs })."}
        </EmptyState>
      </Panel>
    )
  }
  return (
    <Panel id="backups" title="Backups" aside="restore in code, with restore({ into, at })">
      <ColumnTable
        label="Backups"
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          ['name', ({ name, location }) => <span title={location}>{name}</span>],
          ['reaches back to', ({ sinceMs }) => (sinceMs ? formatDateTime(sinceMs) : '–'), 'w'],
          ['log archived', archived],
          ['base backup', ({ baseMs }) => ago(baseMs), 'w'],
          ['verified up to', ({ verifiedMs }) => ago(verifiedMs), 'w'],
          ['drill took', ({ drillMs }) => (drillMs ? timeParts(drillMs).join(' ') : '–'), 'w'],
          ['actions', (row) => (mayAct() ? <Verify {...row} /> : '–')],
        ]}
      />
      {rows.map((row) => (
        <Problems key={row.name} {...row} />
      ))}
    </Panel>
  )
}

function Verify({ instance, name, isDrilling = false }: Backup): JSX.Element {
  const begin = () =>
    act(
      instance,
      `backups/${name}/verify`,
      {},
      () => `${instance} restores ${name} into a scratch folder.`,
    )
  return (
    <button type="button" disabled={isDrilling} onClick={() => void begin()}>
      {isDrilling ? 'Verifying' : 'Verify now'}
    </button>
  )
}

function Problems(backup: Backup): JSX.Element {
  const { name, gaps = [] } = backup
  const times = gaps.map(
    ({ afterMs, beforeMs }) => `from ${formatDateTime(afterMs)} to ${formatDateTime(beforeMs)}`,
  )
  return (
    <>
      {describeFailures(backup).map((failure) => (
        <p key={failure} class="note bad">
          {failure}
        </p>
      ))}
      {times.length > 0 && (
        <p class="note warn">
          {name} cannot be restored to a moment {times.join('; ')}.
        </p>
      )}
    </>
  )
}
