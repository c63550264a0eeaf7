/**
 * Contention: who waits for which lock, and the elections with their leaders and candidates.
 */
import type { JSX } from 'preact'
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { formatDuration, formatTime, pluralize } from '../parts/quantity.tsx'
import { matches } from '../parts/rows.tsx'
import { type HeldLock, selectLocks } from './lock-list.ts'

interface Wait {
  readonly name: string
  readonly calls: number
  readonly waitedMs: number
}

const electionPrefix = 'election/'

function selectLeases(view: ConsoleView) {
  const all = readSections<readonly Wait[]>(view, 'waiters')
    .flatMap(({ instance, part, old }) => (old ? [] : part.map((wait) => ({ ...wait, instance }))))
    .sort((a, b) => b.waitedMs - a.waitedMs)
  const waits = groupBy(all, ({ name }) => name)
  const held = groupBy(
    selectLocks(view).held.filter(({ old }) => !old),
    ({ name }) => name,
  )
  return [...new Set([...waits.keys(), ...held.keys()])].map((name) => ({
    name: name.replace(/^(lock|election)\//, ''),
    isElection: name.startsWith(electionPrefix),
    waits: waits.get(name) ?? [],
    holders: held.get(name) ?? [],
  }))
}

const formatInstances = (list: readonly { readonly instance: string }[]): string =>
  [...new Set(list.map(({ instance }) => instance))].join(', ') || 'none that answers'

const Resign = ({ name, instance, token }: HeldLock): JSX.Element => (
  <ActionButton
    instance={instance}
    command="elections/resign"
    input={{ name, token }}
    verb="Resign"
    title={`Ask ${instance} to resign from ${name}?`}
    say="Its work is told to stop, and the next candidate leads once it has. It stands again, and may be elected again."
    done={`${instance} resigns.`}
  />
)

export function Contention({
  view,
  search,
}: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element {
  const leases = selectLeases(view).filter(({ name }) => matches(search, name))
  const contended = leases.filter(({ isElection, waits }) => !isElection && waits.length > 0)
  const elections = leases.filter(({ isElection }) => isElection)
  const formatChanges = (name: string): string =>
    view.events
      .filter(({ election }) => election === name)
      .slice(0, 3)
      .map(({ atMs, instance }) => `${formatTime(atMs)} ${instance}`)
      .join(', ')
  return (
    <>
      {contended.length > 0 && (
        <Panel id="waiters" title="Waiting" aside="counted from when the console first saw it">
          <ColumnTable
            label="Locks with waiters"
            rows={contended}
            keyOf={({ name }) => name}
            columns={[
              ['name', ({ name }) => name],
              ['holder', ({ holders }) => formatInstances(holders), 'w'],
              [
                'waiting, the longest first',
                ({ waits }) =>
                  waits
                    .map(
                      ({ instance, calls, waitedMs }) =>
                        `${instance} (${pluralize(calls, 'call')}, ${formatDuration(waitedMs)})`,
                    )
                    .join(', '),
              ],
            ]}
          />
        </Panel>
      )}
      {elections.length > 0 && (
        <Panel id="elections" title="Elections">
          <ColumnTable
            label="Elections"
            rows={elections}
            keyOf={({ name }) => name}
            columns={[
              ['name', ({ name }) => name],
              ['leader', ({ holders }) => formatInstances(holders)],
              [
                'leads for',
                ({ holders: [leader] }) => leader && formatDuration(view.nowMs - leader.sinceMs),
                'num',
              ],
              ['other candidates', ({ waits }) => formatInstances(waits), 'w'],
              ['last changes', ({ name }) => formatChanges(name) || 'none seen', 'w'],
              [
                'actions',
                ({ name, holders: [leader] }) => leader && <Resign {...leader} name={name} />,
                'w',
              ],
            ]}
          />
        </Panel>
      )}
    </>
  )
}
