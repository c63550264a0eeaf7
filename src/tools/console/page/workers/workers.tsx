/**
 * The workers of jobs and workflows, from the store: of all names, of one name, or of one process.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { WorkWorker } from '../../work/health/types.ts'
import { view } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf, workHref } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatCount, pluralize } from '../parts/quantity.tsx'
import { byName, matches, rowsMax, Search } from '../parts/rows.tsx'
import { formatRelative } from '../parts/when.tsx'
import { Failure } from '../work/parts.tsx'
import { namesByKind, useWork } from '../work/requests.ts'

const idsShown = 3
/** On the page of a name, where the list of its jobs follows. */
const rowsOfName = 5

function useWorkers(name?: string) {
  const { output, error } = useWork<readonly WorkWorker[]>('workers', { name })
  const workers = output?.toSorted(
    (one, other) =>
      byName(one.name, other.name) ||
      byName(one.process ?? '', other.process ?? '') ||
      byName(one.id, other.id),
  )
  return { workers, error }
}

function summaryOf(workers: readonly WorkWorker[]): string {
  const live = workers.filter(({ announced }) => announced !== undefined)
  const inFlight = workers.reduce((sum, worker) => sum + worker.inFlight, 0)
  return `${pluralize(live.length, 'live worker')}, ${formatCount(inFlight)} in flight`
}

export function Workers(): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const { workers, error } = useWorkers()
  const shown = workers?.filter(({ name, process = '', announced }) =>
    matches(search, name, process, announced?.machine ?? '', announced?.release ?? ''),
  )
  const served = new Set(
    workers?.filter((one) => one.announced || !one.process).map(({ name }) => name),
  )
  const unserved = (['job', 'workflow'] as const)
    .flatMap(
      (kind) => namesByKind.value[kind]?.output?.names.map((one) => ({ ...one, kind })) ?? [],
    )
    .filter(({ name }) => !served.has(name) && matches(search, name))
    .sort((one, other) => byName(one.name, other.name))
  return (
    <>
      <Head title="Workers" say={workers && summaryOf(workers)}>
        <Search label="Name or process" text={search} change={setSearch} />
      </Head>
      <section class="panel work" aria-label="Workers">
        <Failure error={error} />
        {!shown && !error && <p class="q">Loading …</p>}
        {shown?.length === 0 && (
          <EmptyState title={workers?.length ? 'No worker matches' : 'No live worker'}>
            A worker is listed while its process runs.
          </EmptyState>
        )}
        <WorkerTable workers={shown ?? []} />
      </section>
      {workers && unserved.length > 0 && (
        <Panel id="unserved" title="Names without a listed worker">
          <ul class="unserved">
            {unserved.map(({ kind, name, health }) => (
              <li key={name}>
                <a href={workHref({ kind, name })}>{name}</a>{' '}
                {health?.ready ? (
                  <State icon="warn" tone="warn">
                    {formatCount(health.ready)} ready
                  </State>
                ) : (
                  <span class="q">nothing ready</span>
                )}
              </li>
            ))}
          </ul>
        </Panel>
      )}
    </>
  )
}

export function WorkersOfName({ name }: { readonly name: string }): JSX.Element {
  const { workers, error } = useWorkers(name)
  return (
    <Panel id="workers" title="Workers" size="work" aside={workers && summaryOf(workers)}>
      <Failure error={error} />
      {!workers && !error && <p class="q">Loading …</p>}
      {workers?.length === 0 && <p class="q">No live worker.</p>}
      <WorkerTable workers={workers ?? []} without="name" first={rowsOfName} />
    </Panel>
  )
}

export function WorkersOfProcess({ process }: { readonly process: string }): JSX.Element {
  const { workers, error } = useWorkers()
  const own = workers?.filter((worker) => worker.process === process)
  return (
    <Panel id="workers" title="Workers" size="work" aside={own && summaryOf(own)}>
      <Failure error={error} />
      <WorkerTable workers={own ?? []} without="process" />
    </Panel>
  )
}

/** A link if the process can be inspected. */
function ProcessName({ process }: { readonly process: string }): JSX.Element {
  const isKnown = view.peek()?.processes.some(({ instance }) => instance === process)
  return isKnown ? <a href={hrefOf('processes', process)}>{process}</a> : <span>{process}</span>
}

function WorkerTable(props: {
  readonly workers: readonly WorkWorker[]
  readonly without?: 'name' | 'process'
  readonly first?: number
}): JSX.Element | null {
  const { workers, without, first = rowsMax } = props
  const [shownMax, setShownMax] = useState(first)
  if (workers.length === 0) return null
  const all: (readonly [string, (worker: WorkWorker) => JSX.Element | string | undefined])[] = [
    ['name', ({ kind, name }) => <a href={workHref({ kind, name })}>{name}</a>],
    ['process', (worker) => <Identity worker={worker} />],
    ['machine', ({ announced }) => announced?.machine],
    ['release', ({ announced }) => announced?.release],
    ['started', ({ announced }) => announced && formatRelative(announced.startedAtMs)],
    ['concurrency', ({ announced }) => announced && formatCount(announced.concurrency)],
    ['in flight', (worker) => <InFlight worker={worker} />],
  ]
  const columns = all.filter(([title, cell]) => title !== without && workers.some(cell))
  return (
    <>
      <table class="workers" aria-label="Workers">
        <TableHead headings={columns.map(([title]) => title)} />
        <tbody>
          {workers.slice(0, shownMax).map((worker) => (
            <tr key={`${worker.name} ${worker.id}`} data-worker={worker.process}>
              {columns.map(([title, cell], index) =>
                index === 0 ? (
                  <th key={title} scope="row">
                    {cell(worker)}
                  </th>
                ) : (
                  <td key={title} data-label={title}>
                    {cell(worker)}
                  </td>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
      {workers.length > shownMax && (
        <p class="more">
          <button type="button" onClick={() => setShownMax(shownMax + rowsMax)}>
            … and {formatCount(workers.length - shownMax)} more
          </button>
        </p>
      )}
    </>
  )
}

function Identity({ worker }: { readonly worker: WorkWorker }): JSX.Element {
  const { process, announced } = worker
  return (
    <>
      <ProcessName process={process} />{' '}
      {announced === undefined && (
        <State icon="warn" tone="warn">
          no heartbeat
        </State>
      )}
    </>
  )
}

function InFlight({ worker }: { readonly worker: WorkWorker }): JSX.Element {
  const { kind, name, inFlight, jobIds } = worker
  const [isWhole, setWhole] = useState(false)
  const ids = isWhole ? jobIds : jobIds.slice(0, idsShown)
  const rest = `${formatCount(inFlight - ids.length)} more`
  return (
    <span class="held">
      <b>{formatCount(inFlight)}</b>
      {ids.map((id) => (
        <a key={id} href={workHref({ kind, name, id })} title={id}>
          {id}
        </a>
      ))}
      {ids.length < jobIds.length && (
        <button type="button" onClick={() => setWhole(true)}>
          {rest}
        </button>
      )}
      {isWhole && ids.length < inFlight && (
        <a href={workHref({ kind, name }, { status: 'running' })}>{rest}</a>
      )}
    </span>
  )
}
