/**
 * The panels of workloads: the state and placement of their replicas, and the capacity of the agents.
 */
import type { JSX } from 'preact'
import type {
  AgentStatus,
  WorkloadStatus,
  WorkloadsSection,
} from '../../../../features/workloads/workload/status.ts'
import { latestBySection, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { showDialog } from '../parts/dialog.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Panel } from '../parts/panel.tsx'
import { AsOf, formatCount } from '../parts/quantity.tsx'
import { act } from '../processes/operate.ts'

type Replica = WorkloadStatus['copies'][number]

const nameOf = ({ name }: { readonly name: string }): string => name

const replicaColumns: readonly Column<Replica>[] = [
  ['copy', ({ id }) => id],
  ['agent', ({ agent }) => agent, 'w'],
  ['state', ({ state, lastExit }) => (lastExit ? `${state}, after ${lastExit}` : state)],
  ['restarts', ({ restarts }) => formatCount(restarts), 'num w'],
  ['cpu', ({ cpu }) => cpu?.toFixed(2) ?? '–', 'num w'],
  ['MB', ({ memoryMb }) => (memoryMb === undefined ? '–' : formatCount(memoryMb)), 'num w'],
]

const agentColumns: readonly Column<AgentStatus>[] = [
  ['agent', nameOf],
  ['cpu', ({ cpu }) => `${Number(cpu.reserved.toFixed(3))} of ${cpu.offered}`, 'num'],
  [
    'MB',
    ({ memoryMb }) => `${formatCount(memoryMb.reserved)} of ${formatCount(memoryMb.offered)}`,
    'num',
  ],
]

export function Workloads({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [source] = latestBySection(readSections<WorkloadsSection>(view, 'workloads'))
  if (source === undefined || source.part.workloads.length === 0) {
    return (
      <Panel id="workloads" title="Workloads">
        <EmptyState title="No process defines a workload">
          The copies of workload(node, name, …) appear here, with the agents that run them.
        </EmptyState>
      </Panel>
    )
  }
  const { workloads, agents } = source.part
  // The table draws only the first rows, so those that are not ready come first.
  const copies = workloads
    .flatMap((item) => item.copies)
    .sort((item, other) => Number(item.state === 'ready') - Number(other.state === 'ready'))
  const columns: readonly Column<WorkloadStatus>[] = [
    ['workload', nameOf],
    ['state', (item) => <Summary of={item} instance={source.instance} />],
    ['last scaled because', ({ scaled }) => scaled ?? '–', 'w'],
  ]
  return (
    <>
      <Panel id="workloads" title="Workloads" aside={<AsOf old={source.old} atMs={source.atMs} />}>
        <ColumnTable label="Workloads" rows={workloads} columns={columns} keyOf={nameOf} />
      </Panel>
      <Panel id="copies" title="Copies" size="c8">
        <ColumnTable label="Copies" rows={copies} columns={replicaColumns} keyOf={({ id }) => id} />
      </Panel>
      <Panel id="agents" title="Reserved on agents" size="c4">
        <ColumnTable label="Agents" rows={agents} columns={agentColumns} keyOf={nameOf} />
      </Panel>
    </>
  )
}

function Summary(props: { readonly of: WorkloadStatus; readonly instance: string }): JSX.Element {
  const { name, ready, wanted, waiting, stalled, copies } = props.of
  const isQuarantined = copies.some(({ state }) => state === 'quarantined')
  const tone = isQuarantined ? 'bad' : 'warn'
  const count = `${ready} of ${wanted} ready`
  async function resume(): Promise<void> {
    const say =
      'New copies take the places of the quarantined ones. If the cause is still there, they are quarantined again.'
    if (
      !(await showDialog({
        title: `End the quarantine of ${name}?`,
        say,
        verb: 'End the quarantine',
      }))
    )
      return
    await act(props.instance, 'workloads/resume', { name }, () => `${name} gets new copies.`)
  }
  return (
    <>
      {ready >= wanted && !stalled ? (
        <State icon="ok">{count}</State>
      ) : (
        <State icon={tone} tone={tone}>
          {count}
        </State>
      )}
      {waiting && <p>Waiting: {waiting}</p>}
      {stalled && <p>The update has stalled: {stalled}</p>}
      {isQuarantined && (
        <p>
          <button type="button" onClick={() => void resume()}>
            End the quarantine …
          </button>
        </p>
      )}
    </>
  )
}
