/**
 * The page that lists processes.
 */

import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { Head } from '../parts/panel.tsx'
import {
  AsOf,
  byteParts,
  formatCount,
  percentParts,
  pluralize,
  Quantity,
  timeParts,
} from '../parts/quantity.tsx'
import { More, matches, rowsMax, Search } from '../parts/rows.tsx'
import { Practice } from './practice.tsx'
import { type Process, selectEngines, selectProcesses, stateIcons } from './process-list.ts'

export function Processes({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const all = selectProcesses(view)
  const visible = all.filter(({ instance, shown }) => matches(search, instance, shown))
  const [first] = all
  const unhealthy = all.filter(({ shown }) => stateIcons[shown]?.[1] !== '')
  const title =
    first !== undefined && unhealthy.length > 0
      ? `${first.instance} is ${first.shown}`
      : 'Processes'
  const readyText = `${formatCount(all.filter(({ shown }) => shown === 'ready').length)} of ${pluralize(all.length, 'process', 'processes')} are ready.`
  const engines = selectEngines(view)
  const enginesText = engines.length > 0 ? ` Engines: ${engines.join(', ')}.` : ''
  return (
    <>
      <Head title={title} say={readyText + enginesText}>
        <Search label="Name or state" text={search} change={setSearch} />
      </Head>
      <section class="panel">
        <table aria-label="Processes, those that need attention first">
          <TableHead
            headings={[
              'process',
              'state',
              ['pid', 'num w'],
              ['up for', 'num w'],
              ['restarts', 'num w'],
              ['loop delay', 'num w'],
              ['loop busy', 'num'],
              ['CPU', 'num w'],
              ['memory', 'num w'],
            ]}
          />
          <tbody>
            {visible.slice(0, rowsMax).map((process) => (
              <Row key={process.instance} process={process} nowMs={view.nowMs} />
            ))}
          </tbody>
        </table>
        <More of={visible.length} shown={rowsMax} />
      </section>
      <Practice view={view} />
    </>
  )
}

function Row(props: { readonly process: Process; readonly nowMs: number }): JSX.Element {
  const { instance, pid, restarts, startedAtMs, lastExit, usage, old, shown, answeredAtMs } =
    props.process
  const [icon, tone] = stateIcons[shown] ?? ['wait', '']
  const unknown = <span class="q">–</span>
  const problemClass = tone === 'bad' ? 'hot b' : 'hot'
  const hot = tone === '' ? '' : problemClass
  return (
    <tr class={`${hot} ${old ? 'old' : ''}`} data-instance={instance} data-state={shown}>
      <th scope="row">
        <a href={hrefOf('processes', instance)}>{instance}</a>
        <AsOf old={old} atMs={answeredAtMs ?? startedAtMs} />
      </th>
      <td>
        <State icon={icon} tone={tone}>
          {shown}
        </State>
      </td>
      <td class="num w" data-pid={pid ?? ''}>
        {pid ?? unknown}
      </td>
      <td class="num w">
        {pid === null ? unknown : <Quantity of={timeParts(props.nowMs - startedAtMs)} />}
      </td>
      <td
        class="num w"
        data-restarts={restarts}
        title={lastExit === undefined ? undefined : `last end: ${lastExit}`}
      >
        {restarts}
      </td>
      <td class="num w">
        {usage?.loopDelayMs === undefined ? (
          unknown
        ) : (
          <Quantity of={timeParts(usage.loopDelayMs)} />
        )}
      </td>
      <td class="num">{usage ? <Quantity of={percentParts(usage.loopBusyPercent)} /> : unknown}</td>
      <td class="num w">{usage ? <Quantity of={percentParts(usage.cpuPercent)} /> : unknown}</td>
      <td class="num w">{usage ? <Quantity of={byteParts(usage.memoryBytes)} /> : unknown}</td>
    </tr>
  )
}
