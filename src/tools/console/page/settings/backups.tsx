/**
 * Backups: how far back each reaches, how old its log and its last drill are, and what fails.
 */
import type { JSX } from 'preact'
import { groupBy, readSections } from '../data/published.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { EmptyState, Panel } from '../parts/panel.tsx'
import { formatTime, timeParts } from '../parts/quantity.tsx'
import { act } from '../processes/operate.ts'

interface BackupPart {
  readonly name: string
  readonly logEveryMs: number
  readonly location?: string
  readonly sinceMs?: number
  readonly baseMs?: number
  readonly untilMs?: number
  readonly verifiedMs?: number
  readonly drillMs?: number
  readonly isDrilling?: boolean
  readonly gaps?: readonly Record<'afterMs' | 'beforeMs', number>[]
  readonly failures?: readonly Record<'step' | 'error', string>[]
}
type Row = BackupPart & { readonly instance: string }

const steps: Readonly<Record<string, string>> = { base: 'base backup', log: 'upload of the log' }

/** For each backup, uses the report of the process that archived most recently. */
function selectBackups(view: ConsoleView): Row[] {
  const rows = readSections<BackupPart>(view, 'backups/').map(({ part, instance }) => ({
    ...part,
    instance,
  }))
  const rank = ({ untilMs = 0, failures = [] }: Row): number => untilMs + failures.length
  return [...groupBy(rows, ({ name }) => name).values()].map((all) =>
    all.reduce((a, b) => (rank(b) > rank(a) ? b : a)),
  )
}

const formatDateTime = (ms: number): string =>
  `${new Date(ms).toLocaleDateString('en', { month: 'short', day: 'numeric' })}, ${formatTime(ms)}`

export function Backups({ view }: { readonly view: ConsoleView }): JSX.Element {
  const rows = selectBackups(view)
  const ago = (ms?: number): string =>
    ms ? `${timeParts(view.nowMs - ms).join(' ')} ago` : 'never'
  const archived = ({ untilMs = 0, logEveryMs }: Row) => (
    <span class={view.nowMs - untilMs > 3 * logEveryMs + 10_000 ? 'bad' : ''}>{ago(untilMs)}</span>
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

function Verify({ instance, name, isDrilling = false }: Row): JSX.Element {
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

function Problems({ name, failures = [], gaps = [] }: Row): JSX.Element {
  const times = gaps.map(
    ({ afterMs, beforeMs }) => `from ${formatDateTime(afterMs)} to ${formatDateTime(beforeMs)}`,
  )
  return (
    <>
      {failures.map(({ step, error }) => (
        <p key={step} class="note bad">
          The {steps[step] ?? step} of {name} fails: {error}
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
