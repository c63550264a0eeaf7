/**
 * Queues: the age of the oldest message comes first, then what is dead, then the rest by name.
 */

import type { JSX } from 'preact'
import { useHistories } from '../data/histories.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressChoice, useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { Sparkline } from '../parts/chart.tsx'
import { ColumnTable, TableHead } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import {
  AsOf,
  formatCount,
  formatDuration,
  pluralize,
  Quantity,
  rateParts,
  timeParts,
} from '../parts/quantity.tsx'
import { More, matches, Pick, rowsMax, Search } from '../parts/rows.tsx'
import { Failure, Status } from '../work/parts.tsx'
import { lateAfterMs, type Queue, selectGroups, withStored } from './queue-list.ts'
import { useStoredQueues } from './stored-queues.ts'

export function Queues({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [filter, setFilter] = useAddressChoice('show', ['all', 'ageing', 'dead'])
  const [search, setSearch] = useAddressText('q')
  const stored = useStoredQueues()
  const queues = withStored(view, stored.output?.names ?? [])
  const ageing = queues.filter(({ ages }) => ages)
  const dead = queues.filter((item) => item.dead > 0)
  const visible = { all: queues, ageing, dead }[filter].filter(({ name }) => matches(search, name))
  const choices = [
    { key: 'all', text: `All ${formatCount(queues.length)}` },
    { key: 'ageing', text: `Ageing ${formatCount(ageing.length)}` },
    { key: 'dead', text: `With dead letters ${formatCount(dead.length)}` },
  ] as const
  return (
    <>
      <Head
        title={titleOf(ageing)}
        say="A queue is healthy when nothing waits long, however much is in it."
      >
        <Search label="Name" text={search} change={setSearch} />
        <Pick label="Show" choices={choices} chosen={filter} choose={(key) => setFilter(key)} />
      </Head>
      <Failure error={stored.error} />
      <section class="panel">
        {queues.length === 0 ? (
          <EmptyState title="No queue yet">
            A queue appears here when a process opens it.
          </EmptyState>
        ) : (
          <Table queues={visible.slice(0, rowsMax)} />
        )}
        <More of={visible.length} shown={rowsMax} />
      </section>
      <TopicGroups view={view} search={search} />
    </>
  )
}

function titleOf([first, ...others]: readonly Queue[]): string {
  if (first === undefined) return 'Queues'
  const more = others.length === 0 ? '' : `, and ${pluralize(others.length, 'queue')} more age`
  return `The oldest message of ${first.name} waits ${formatDuration(first.oldestMs)}${more}`
}

function Table({ queues }: { readonly queues: readonly Queue[] }): JSX.Element {
  const { series } = useHistories(queues.map(({ name }) => `queues/${name}/oldestMs`))
  return (
    <table aria-label="Queues, those that age first">
      <TableHead
        headings={[
          'name',
          ['oldest waits', 'num'],
          ['waiting', 'num'],
          ['in flight', 'w'],
          ['delayed', 'num w'],
          ['dead', 'num'],
          ['in', 'num w'],
          ['out', 'num w'],
          ['consumers', 'w'],
          ['oldest over time', 'num w'],
        ]}
      />
      <tbody>
        {queues.map((queue) => (
          <Row key={queue.name} queue={queue} history={series[`queues/${queue.name}/oldestMs`]} />
        ))}
      </tbody>
    </table>
  )
}

function Row(props: {
  readonly queue: Queue
  readonly history: readonly (number | null)[] | undefined
}): JSX.Element {
  const { name, ages, dead, ready, delayed, old, atMs, consumers } = props.queue
  const services = new Set(consumers.map(({ instance }) => instance.replace(/-\d+$/, '')))
  return (
    <tr class={`${ages || dead > 0 ? 'hot' : ''} ${old ? 'old' : ''}`} data-queue={name}>
      <th scope="row" class="reason">
        <a href={hrefOf('queues', name)}>{name}</a>{' '}
        {props.queue.isPaused && <Status status="paused" />}
        <AsOf old={old} atMs={atMs} />
      </th>
      <td class="num">
        <OldestWait queue={props.queue} />
      </td>
      <td class="num" data-waiting={ready}>
        {formatCount(ready)}
      </td>
      <td class="w">
        <InFlight queue={props.queue} />
      </td>
      <td class="num w">{formatCount(delayed)}</td>
      <td class="num">
        {dead === 0 ? (
          0
        ) : (
          <State icon="warn" tone="warn">
            {formatCount(dead)}
          </State>
        )}
      </td>
      <td class="num w">
        <Quantity of={rateParts(props.queue.sentPerSecond)} />
      </td>
      <td class="num w">
        <Quantity of={rateParts(props.queue.handledPerSecond)} />
      </td>
      <td class="w">
        {consumers.length === 0 ? <span class="q">none</span> : [...services].join(', ')}
      </td>
      <td class="num w">
        <Sparkline values={props.history} least={lateAfterMs / 5} warn={ages} />
      </td>
    </tr>
  )
}

function OldestWait({ queue }: { readonly queue: Queue }): JSX.Element {
  if (queue.ready === 0) return <span class="q">–</span>
  const wait = <Quantity of={timeParts(queue.oldestMs)} />
  if (!queue.ages) return wait
  return (
    <State icon="warn" tone="warn">
      {wait}
    </State>
  )
}

/** How many messages are worked on, of how many may be at once. */
function InFlight({ queue }: { readonly queue: Queue }): JSX.Element {
  const slots = queue.consumers.reduce((sum, { concurrency }) => sum + concurrency, 0)
  if (slots === 0) return <>{formatCount(queue.inFlight)}</>
  const inFlight = queue.consumers.reduce((sum, item) => sum + item.inHand, 0)
  return (
    <span class="nb">
      <Meter share={inFlight / slots} hot={inFlight >= slots && queue.ages} />
      {inFlight} of {slots}
    </span>
  )
}

export function Meter(props: { readonly share: number; readonly hot?: boolean }): JSX.Element {
  return (
    <span class={`meter ${props.hot ? 'h' : ''}`} aria-hidden="true">
      <i style={{ width: `${Math.min(100, 100 * props.share)}%` }} />
    </span>
  )
}

/** Topics, by consumer group: how far each is behind, and who reads for it. */
function TopicGroups(props: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element | null {
  const groups = selectGroups(props.view).filter(({ group }) => matches(props.search, group))
  if (groups.length === 0) return null
  return (
    <Panel id="groups" title="Topics, by reading group">
      <ColumnTable
        label="Groups, those that age first"
        rows={groups}
        keyOf={({ group }) => group}
        classOf={({ old, ages }) => {
          if (old) return 'old'
          return ages ? 'hot' : ''
        }}
        columns={[
          [
            'topic and group',
            ({ group, old, atMs }) => (
              <>
                {group}
                <AsOf old={old} atMs={atMs} />
              </>
            ),
          ],
          ['behind', ({ waiting }) => formatCount(waiting), 'num'],
          ['oldest unread', ({ oldestMs }) => <Quantity of={timeParts(oldestMs)} />, 'num'],
          ['reads', ({ perSecond }) => <Quantity of={rateParts(perSecond)} />, 'num w'],
          ['members', ({ instances }) => instances.join(', '), 'w'],
        ]}
      />
    </Panel>
  )
}
