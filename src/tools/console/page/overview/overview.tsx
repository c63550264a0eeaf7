/**
 * The overview page: problems, invariants, work in progress and recent events.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { type ConsoleView, connection, session } from '../data/view.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { Icon, State } from '../parts/icon.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { formatCount, formatTime, pluralize } from '../parts/quantity.tsx'
import { rowsMax } from '../parts/rows.tsx'
import { Resume } from '../processes/practice.tsx'
import { storedRules } from '../rules/stored-rules.ts'
import { CallCharts } from '../services/call-columns.tsx'
import { selectServices } from '../services/service-list.ts'
import { Traffic } from '../services/traffic.tsx'
import { TransactionCounts, transactionNames } from '../transactions/transactions.tsx'
import { knownKinds, namesByKind, staleKinds } from '../work/requests.ts'
import { Charts } from './charts.tsx'
import { Events, Warnings } from './events.tsx'
import type { Finding } from './finding.ts'
import { assessHealth } from './health.ts'
import { selectChecks, titleOf } from './invariants.ts'
import { Loads, selectLoads } from './stored-work.tsx'

const findingsMax = 8

export function Overview({ view }: { readonly view: ConsoleView }): JSX.Element {
  const { findings, verdict } = assessHealth({
    view,
    isLive: connection.value === 'live',
    readsStore: session.value && session.value.readsStore === true,
    kinds: knownKinds.value,
    answers: namesByKind.value,
    rules: storedRules.value,
    stale: staleKinds(),
  })
  const [first, ...others] = findings
  const more = others.length === 0 ? '' : `, and ${pluralize(others.length, 'thing')} more`
  const called = selectServices(view).filter(({ incoming, calls }) => incoming.length + calls > 0)
  const sagas = transactionNames()
  const stored = selectLoads()
  const hasProcesses = view.processes.length > 0
  const isReading = session.value?.readsStore === true && namesByKind.value.job === undefined
  return (
    <>
      <Head title={first === undefined ? 'Overview' : `${first.title}${more}`} say={verdict} />
      {first !== undefined && <Findings findings={findings} view={view} />}
      {sagas.length > 0 && stored.length > 0 && <Loads list={stored} isWide />}
      <Traffic view={view} />
      {(sagas.length > 0 || (stored.length === 0 && hasProcesses && !isReading)) && (
        <TransactionCounts view={view} />
      )}
      {sagas.length === 0 && stored.length > 0 && <Loads list={stored} isWide={!hasProcesses} />}
      <div class="c4 stack">
        <Invariants view={view} />
        {hasProcesses && (
          <Panel id="events" title="What happened">
            <Events events={view.events} />
          </Panel>
        )}
      </div>
      {hasProcesses && <Charts view={view} />}
      {called.length > 0 && <CallCharts names={called.slice(0, 2).map(({ service }) => service)} />}
      <Warnings view={view} />
    </>
  )
}

function Findings(props: {
  readonly findings: readonly Finding[]
  readonly view: ConsoleView
}): JSX.Element {
  const [shownMax, setShownMax] = useState(findingsMax)
  const shown = props.findings.slice(0, shownMax)
  const rest = props.findings.length - shown.length
  return (
    <Panel id="needs" title="Needs attention, most severe first">
      <ol class="needs">
        {shown.map(({ tone, hurt: [number, of], title, why, remedy, work, at: [page, id] }) => (
          <li key={`${page} ${id ?? work?.name} ${title}`} data-finding={title}>
            <div class="hurt">
              {number}
              <small>{of}</small>
            </div>
            <div>
              <h3 class={tone}>
                <a href={work ? workHref(work, { status: work.status }) : hrefOf(page, id)}>
                  <State icon={tone} tone={tone}>
                    {title}
                  </State>
                </a>
              </h3>
              <p>{why}</p>
              {remedy && <p class="q">{remedy}</p>}
            </div>
            <div class="row">
              {props.view.processes.some(
                (process) => process.instance === id && process.paused,
              ) && <Resume instance={id ?? ''} />}
            </div>
          </li>
        ))}
      </ol>
      {rest > 0 && (
        <p class="more">
          <button type="button" onClick={() => setShownMax(shownMax + rowsMax)}>
            … and {formatCount(rest)} more
          </button>
        </p>
      )}
    </Panel>
  )
}

function Invariants({ view }: { readonly view: ConsoleView }): JSX.Element | null {
  const report = selectChecks(view)
  if (report === undefined) return null
  const aside = report.old ? `not checked since ${formatTime(report.atMs)}` : 'checked continuously'
  return (
    <Panel id="must" title="Must always hold" aside={aside}>
      <ul class={`must ${report.old ? 'old' : ''}`}>
        {report.checks.map(({ name, ok, detail }) => (
          <li key={name} class={ok ? '' : 'bad'} data-invariant={name} data-ok={String(ok)}>
            <Icon name={ok ? 'ok' : 'bad'} />
            <b>
              {titleOf(name)}
              <span class="unseen">{ok ? ' holds' : ' does not hold'}</span>
            </b>
            <p>{detail}</p>
          </li>
        ))}
      </ul>
    </Panel>
  )
}
