/**
 * The overview's part of the store: the load of jobs and workflows.
 */
import type { JSX } from 'preact'
import type { WorkKind, WorkName } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { LastHour, useLastHour } from '../history/last-hour.tsx'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { whole } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'
import { Status } from '../work/parts.tsx'
import { namesByKind } from '../work/requests.ts'

type Load = WorkName & { readonly kind: WorkKind }

/** Jobs and workflows, those with the most open work first. */
export function loads(): Load[] {
  const open = ({ counts }: Load): number => (counts.running ?? 0) + (counts.waiting ?? 0)
  return (['job', 'workflow'] as const)
    .flatMap(
      (kind) => namesByKind.value[kind]?.output?.names.map((one) => ({ ...one, kind })) ?? [],
    )
    .sort((one, other) => open(other) - open(one))
}

/** A job whose lease has expired waits for a worker, whatever the store calls it. */
function countOf({ counts, health }: Load, status: string): number {
  const moved = status === 'running' ? -1 : status === 'waiting' ? 1 : 0
  return (counts[status] ?? 0) + moved * (health?.expired ?? 0)
}

export function Loads(props: {
  readonly list: readonly Load[]
  readonly isWide?: boolean
}): JSX.Element {
  const { list, isWide } = props
  const hours = { job: useLastHour('job'), workflow: useLastHour('workflow') }
  const lastHour = ({ kind, name }: Load) => {
    const histories = hours[kind === 'job' ? kind : 'workflow'].byName
    return histories && <LastHour history={histories.get(name)} />
  }
  // By name, so that rows do not move under the pointer.
  const rows = list.slice(0, 10).sort((one, other) => byName(one.name, other.name))
  const count = (status: string, classes = 'num'): Column<Load> => [
    status,
    (load) => whole(countOf(load, status)),
    classes,
  ]
  const named = (load: Load) => (
    <>
      <a href={workHref(load)}>{load.name}</a> {load.isPaused && <Status status="paused" />}
    </>
  )
  return (
    <Panel
      id="loads"
      title="Jobs and workflows"
      size={isWide ? '' : 'c8'}
      aside={list.length > 10 && 'the 10 busiest'}
    >
      <ColumnTable<Load>
        label="Jobs and workflows"
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          ['name', named, 'wraps'],
          ['kind', ({ kind }) => kind, 'q w'],
          ['last hour', lastHour, 'w'],
          [
            'workers',
            ({ health }) =>
              health?.hasUnlistedWorker ? 'of 0.3' : health?.workers && whole(health.workers.count),
            'num w',
          ],
          ...[
            count('running'),
            count('waiting'),
            count('delayed', 'num w'),
            count('completed', 'num w'),
            count('failed', 'num w'),
          ],
        ]}
      />
    </Panel>
  )
}
