/**
 * The panel of batch jobs: the progress of each map-reduce, SQL job and training, and how the last ones ended.
 */
import type { JSX } from 'preact'
import type { ComputationStatus } from '../../../../features/batch/tasks/computation-status.ts'
import { type Published, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { showDialog } from '../parts/dialog.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Panel } from '../parts/panel.tsx'
import { AsOf, byteParts, pluralize, Quantity, timeParts } from '../parts/quantity.tsx'
import { act } from '../processes/operate.ts'

type Row = ComputationStatus & Omit<Published<unknown>, 'part'>

const keyOf = ({ kind, name, id }: Row): string => `${kind}/${name}/${id}`

const columns: readonly Column<Row>[] = [
  ['job', ({ name, id }) => `${name} ${id}`],
  ['state', (job) => <Status job={job} />],
  [
    'input',
    ({ sizeBytes, isQuery }) => (isQuery ? 'SQL' : <Quantity of={byteParts(sizeBytes)} />),
    'num w',
  ],
  [
    'time',
    ({ end, atMs, beganAtMs }) => <Quantity of={timeParts((end?.atMs ?? atMs) - beganAtMs)} />,
    'num w',
  ],
  ['coordinator', ({ instance }) => instance, 'w'],
  [
    'action',
    (job) =>
      !job.end && (
        <button type="button" onClick={() => void cancel(job)}>
          Cancel …
        </button>
      ),
  ],
]

export function Jobs({ view }: { readonly view: ConsoleView }): JSX.Element {
  const rows = rowsOf(view)
  return (
    <Panel id="jobs" title="Map-reduce, SQL and training">
      {rows.length === 0 ? (
        <EmptyState title="No job has run in these processes">
          Jobs of mapReduce(node, name, …), sqlJob(node, name, …) and training(node, name, …) appear
          here with their progress.
        </EmptyState>
      ) : (
        <ColumnTable label="Jobs" rows={rows} columns={columns} keyOf={keyOf} />
      )}
    </Panel>
  )
}

/** Running jobs first. After a takeover, the newer report replaces that of the dead coordinator. */
function rowsOf(view: ConsoleView): Row[] {
  const reports = readSections<readonly ComputationStatus[]>(view, 'jobs/')
    .flatMap(({ part, ...source }) => part.map((job) => ({ ...job, ...source })))
    .sort((one, other) => one.beganAtMs - other.beganAtMs || one.atMs - other.atMs)
  const rows = [...new Map(reports.map((row) => [keyOf(row), row])).values()].reverse()
  return [...rows.filter(({ end }) => !end), ...rows.filter(({ end }) => end)]
}

function Status({ job: { end, progress, old, atMs } }: { readonly job: Row }): JSX.Element {
  if (end?.error)
    return (
      <>
        <State icon="bad" tone="bad">
          no result
        </State>
        <p>{end.error}</p>
      </>
    )
  if (end?.skipped)
    return (
      <State icon="warn" tone="warn">
        done, {pluralize(end.skipped, 'record')} skipped
      </State>
    )
  if (end) return <State icon="ok">done</State>
  if (!progress) return <State icon="wait">starting</State>
  const { stage, done, tasks, running, repeated, error, percent, rows } = progress
  return (
    <>
      <progress
        aria-label={stage}
        value={percent ?? done}
        max={percent === undefined ? tasks : 100}
      />
      <p>
        {stage}:{' '}
        {percent === undefined
          ? `${done} of ${pluralize(tasks, 'task')} done, ${running} running`
          : `${percent}% done`}
        {rows ? `, ${pluralize(rows, 'row')}` : ''}
        {repeated > 0 && `, ${repeated} repeated`} <AsOf old={old} atMs={atMs} />
      </p>
      {error && <p>Last failure: {error}</p>}
    </>
  )
}

async function cancel({ instance, kind, name, id }: Row): Promise<void> {
  const say =
    kind === 'sql-job'
      ? 'Its statement is interrupted. One that writes may still take effect, in whole or in part.'
      : 'Its tasks stop and its files are removed. To run it again, give it a new id.'
  if (!(await showDialog({ title: `Cancel ${name} ${id}?`, say, verb: 'Cancel the job' }))) return
  await act(
    instance,
    'jobs/cancel',
    { kind, name, id },
    () => `${name} ${id}: cancel is requested.`,
  )
}
