/**
 * The overview's part of the store: the load of jobs and workflows.
 */
import type { JSX } from 'preact'
import type { WorkKind, WorkName } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { LastHour, useLastHour } from '../history/last-hour.tsx'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatCount } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'
import { Status } from '../work/parts.tsx'
import { namesByKind } from '../work/requests.ts'

type Load = WorkName & { readonly kind: WorkKind }

/** Jobs and workflows, those with the most open work first. */
export function selectLoads(): Load[] {
  const open = ({ counts }: Load): number => (counts.running ?? 0) + (counts.waiting ?? 0)
  return (['job', 'workflow'] as const)
    .flatMap(
      (kind) => namesByKind.value[kind]?.output?.names.map((item) => ({ ...item, kind })) ?? [],
    )
    .sort((item, other) => open(other) - open(item))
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
  const rows = list.slice(0, 10).sort((item, other) => byName(item.name, other.name))
  const count = (status: string, classes = 'num'): Column<Load> => [
    status,
    (load) => formatCount(countOf(load, status)),
    classes,
  ]
  const parked: Column<Load> = [
    'parked',
    (load) => load.kind === 'workflow' && formatCount(countOf(load, 'parked')),
    'num w',
  ]
  const nameCell = (load: Load) => (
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
          ['name', nameCell, 'wraps'],
          ['kind', ({ kind }) => kind, 'q w'],
          ['last hour', lastHour, 'w'],
          [
            'workers',
            ({ health }) => health?.workers && formatCount(health.workers.count),
            'num w',
          ],
          count('running'),
          count('waiting'),
          count('delayed', 'num w'),
          ...(list.some(({ kind }) => kind === 'workflow') ? [parked] : []),
          count('completed', 'num w'),
          count('failed', 'num w'),
        ]}
      />
    </Panel>
  )
}
