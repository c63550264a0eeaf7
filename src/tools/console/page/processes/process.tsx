/**
 * One process: how busy it is, and what it has in flight.
 */

import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import { findOffers } from '../data/commands.ts'
import { useHistories } from '../data/histories.ts'
import { readSections } from '../data/published.ts'
import { type ConsoleView, mayAct, session } from '../data/view.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { selectLocks } from '../locks/lock-list.ts'
import { Warnings } from '../overview/events.tsx'
import { Chart } from '../parts/chart.tsx'
import { NotFound } from '../parts/not-found.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { byteParts, formatDuration, formatTime, pluralize } from '../parts/quantity.tsx'
import { More } from '../parts/rows.tsx'
import { Inspector } from '../profiling/inspector.tsx'
import { Profile } from '../profiling/profile.tsx'
import { selectQueues } from '../queues/queue-list.ts'
import { selectOwned } from '../transactions/reported.ts'
import { WorkersOfProcess } from '../workers/workers.tsx'
import { Practice, Resume } from './practice.tsx'
import { busyPercent, type Process, selectProcesses } from './process-list.ts'
import { Served } from './served.tsx'

const up = ['processes', 'Processes'] as const
const sagasMax = 10

export function ProcessPage(props: {
  readonly view: ConsoleView
  readonly id: string
}): JSX.Element {
  const { view, id } = props
  const process = selectProcesses(view).find(({ instance }) => instance === id)
  if (process === undefined) return <NotFound up={up} id={id} what="process" />
  const { shown, paused } = process
  return (
    <>
      <Head
        up={up}
        title={shown === 'ready' ? id : `${id} is ${shown}`}
        say={describeProcess(process, view.nowMs)}
      >
        {paused && <Resume instance={id} />}
      </Head>
      <Charts instance={id} />
      <Profiling key={`profiling ${id}`} view={view} instance={id} />
      <InFlight view={view} instance={id} />
      <Warnings view={view} instance={id} />
      <Practice key={id} view={view} instance={id} />
    </>
  )
}

function describeProcess(process: Process, nowMs: number): string {
  const { pid, startedAtMs, restarts, lastExit, old, answeredAtMs } = process
  const uptime =
    pid === null ? 'It does not run' : `Pid ${pid}, up for ${formatDuration(nowMs - startedAtMs)}`
  const exitNote = lastExit === undefined ? '' : `; the last end was “${lastExit}”`
  const staleNote =
    old && answeredAtMs !== undefined ? ` Its values are from ${formatTime(answeredAtMs)}.` : ''
  return `${uptime}, ${pluralize(restarts, 'restart')}${exitNote}.${staleNote}`
}

function Charts({ instance }: { readonly instance: string }): JSX.Element {
  const [loop, cpu, memory] = ['loopBusyPercent', 'cpuPercent', 'memoryBytes'].map(
    (field) => `process/${instance}/${field}`,
  ) as [string, string, string]
  const histories = useHistories([loop, cpu, memory])
  const share = (value: number): string => `${Math.round(value)} %`
  return (
    <>
      <section class="panel c4">
        <Chart
          title="Event loop"
          histories={histories}
          lines={[{ name: 'busy', of: loop, color: 'accent' }]}
          formatValue={share}
          limit={[busyPercent, 'callers wait']}
          least={100}
        />
      </section>
      <section class="panel c4">
        <Chart
          title="CPU of one core"
          histories={histories}
          lines={[{ name: 'busy', of: cpu, color: 'accent' }]}
          formatValue={share}
          least={100}
        />
      </section>
      <section class="panel c4">
        <Chart
          title="Memory"
          histories={histories}
          lines={[{ name: 'resident', of: memory, color: 'accent' }]}
          formatValue={(value) => byteParts(value).join(' ')}
          least={100_000_000}
        />
      </section>
    </>
  )
}

interface RpcPart {
  readonly role: string
  readonly running?: number
  readonly queued?: number
  readonly connections?: number
}

interface WorkerPart {
  readonly kind: 'job' | 'workflow'
  readonly name: string
  readonly inFlight: number
  readonly concurrency: number
}

function InFlight(props: { readonly view: ConsoleView; readonly instance: string }): JSX.Element {
  const { view, instance } = props
  const isHere = (item: { readonly instance: string }): boolean => item.instance === instance
  const sagas = selectOwned(view, instance)
  const locks = selectLocks(view).held.filter(isHere)
  const queues = selectQueues(view).filter(({ consumers }) => consumers.some(isHere))
  const server = readSections<RpcPart>(view, 'rpc').find(
    (item) => isHere(item) && item.part.role === 'server',
  )
  const workers = readSections<WorkerPart>(view, 'job-workers/').filter(isHere)
  const showsWorkers = workers.length > 0 && session.value?.readsStore === true
  const showsSagas = sagas.length > 0 || !showsWorkers
  return (
    <>
      {showsWorkers && <WorkersOfProcess process={instance} />}
      {showsSagas && (
        <Panel id="sagas" title="Transactions that it leads" size="c8">
          {sagas.length === 0 ? (
            <EmptyState title="None now">A transaction is led by one process at a time.</EmptyState>
          ) : (
            sagas.slice(0, sagasMax).map(({ name, id }) => (
              <p key={`${name}/${id}`} class="reason">
                <a href={workHref({ kind: 'saga', name, id })}>{id}</a>{' '}
                <span class="q">{name}</span>
              </p>
            ))
          )}
          <More of={sagas.length} shown={sagasMax} />
        </Panel>
      )}
      <Panel id="hands" title="In flight" size={showsSagas ? 'c4' : ''}>
        <dl>
          {server && (
            <>
              <dt>calls</dt>
              <dd>
                {server.part.running ?? 0} running, {server.part.queued ?? 0} waiting
              </dd>
              <dt>connections</dt>
              <dd>{server.part.connections ?? 0}</dd>
            </>
          )}
          <Served view={view} instance={instance} />
          <dt>consumes</dt>
          <dd>
            {queues.length + workers.length === 0 && <span class="q">no queue or job</span>}
            {workers.map(({ section, part }) => (
              <div key={section}>
                <a href={workHref(part)}>{part.name}</a> {part.inFlight} of {part.concurrency}
              </div>
            ))}
            {queues.map(({ name }) => (
              <a key={name} href={hrefOf('queues', name)}>
                {name}{' '}
              </a>
            ))}
          </dd>
          <dt>holds</dt>
          <dd>
            {locks.length === 0 ? (
              <span class="q">no lock</span>
            ) : (
              <a href={hrefOf('locks')}>{pluralize(locks.length, 'lock')}</a>
            )}
          </dd>
        </dl>
      </Panel>
    </>
  )
}

/** The panels for profiles and the inspector, as far as a process offers them and the reader may act. */
function Profiling(props: {
  readonly view: ConsoleView
  readonly instance: string
}): JSX.Element | null {
  const { view, instance } = props
  // A busy process falls silent now and then; its panels must keep what they show.
  const offered = useRef(new Set<string>()).current
  if (!mayAct()) return null
  for (const name of ['profile/cpu', 'inspector/open']) {
    if (findOffers(view, name).some((offer) => offer.instance === instance)) offered.add(name)
  }
  return (
    <>
      {offered.has('profile/cpu') && <Profile instance={instance} />}
      {offered.has('inspector/open') && <Inspector instance={instance} />}
    </>
  )
}
