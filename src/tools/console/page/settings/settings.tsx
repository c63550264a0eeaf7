/**
 * Settings: what can change while the system runs, what its engines cannot promise, and who may do what.
 */

import type { JSX } from 'preact'
import { useCommand } from '../data/commands.ts'
import { groupBy, readSections } from '../data/published.ts'
import { type ConsoleView, mayAct, session } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { pluralize } from '../parts/quantity.tsx'
import { QueryResult } from '../parts/query-result.tsx'
import { byName, Search } from '../parts/rows.tsx'
import { Backups } from './backups.tsx'
import { Configurations } from './configurations.tsx'

const guards = {
  loopback: 'Every program and user of this machine. Set HOLDFAST_TOKEN to require a token.',
  token: 'Those who have the token of “holdfast up”.',
  allow: 'Those that your code admits, in dashboard(node, { allow }).',
}

export function Settings({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  return (
    <>
      <Head
        title="Settings"
        say={`What can change while ${view.name} runs, what its engines cannot promise, and who may do what.`}
      >
        <Search label="Configuration" text={search} change={setSearch} />
      </Head>
      <Configurations view={view} search={search} />
      <Access />
      <Backups view={view} />
      <Engines view={view} />
    </>
  )
}

function Access(): JSX.Element | null {
  if (session.value === undefined) return null
  const { guard, refused } = session.value
  return (
    <Panel id="access" title="Access" size="c4" aside="all others are refused">
      <dl>
        <dt>who</dt>
        <dd>{guards[guard]}</dd>
        <dt>you may</dt>
        <dd>
          {mayAct()
            ? 'Look and act: retry, redrive, roll back, change configuration.'
            : 'Look, but not at bodies, inputs, configuration and heaps.'}
        </dd>
      </dl>
      {refused !== undefined && (
        <p class="more">Refused before this page was opened: {pluralize(refused, 'request')}.</p>
      )}
    </Panel>
  )
}

type Capabilities = Readonly<Record<string, unknown>>

const caveats: Readonly<Record<string, string>> = {
  'fencing none': 'It has no tokens: two holders at once are possible.',
  'fencing until-failover': 'A failover can repeat tokens.',
  'forgets on-failover': 'A failover can lose the last writes.',
  'forgets on-restart': 'A restart can lose the last writes.',
  'forgets at-any-time': 'It can forget at any time.',
  'line none': 'Waiters have no order.',
  'consistency AP': 'It may answer with an old list.',
  'due false': 'Records cannot become due.',
  'receipts timed': 'A paused consumer can settle the delivery of another.',
}

/** The engine behind each port that is in use, and what its capabilities say that it cannot promise. */
function Engines({ view }: { readonly view: ConsoleView }): JSX.Element {
  const uses = readSections<Readonly<Record<string, string>>>(view, 'engines')
    .filter(({ old }) => !old)
    .flatMap(({ instance, part }) =>
      Object.entries(part).map(([port, engine]) => ({ instance, port, engine })),
    )
  const rows = [...groupBy(uses, ({ port, engine }) => `${port} ${engine}`)]
    .map(([key, all]) => ({ ...all[0], key, processes: all.length }))
    .sort((a, b) => byName(a.key, b.key))
  return (
    <Panel id="engines" title="Engines">
      <ColumnTable
        label="Engines, by port"
        rows={rows}
        keyOf={({ key }) => key}
        columns={[
          ['port', ({ port }) => port],
          ['engine', ({ engine }) => engine],
          ['processes', ({ processes }) => processes, 'num w'],
          [
            'what it promises, and what not',
            ({ instance, port }) => <Caveats instance={instance} port={port} />,
            'prose',
          ],
        ]}
      />
    </Panel>
  )
}

function Caveats({ instance, port }: Record<'instance' | 'port', string>): JSX.Element {
  const result = useCommand<Record<string, Capabilities>>(instance, 'engines/capabilities')
  return (
    <QueryResult answer={result}>
      {(all) => describeCapabilities(all[port] ?? {}) || '–'}
    </QueryResult>
  )
}

function describeCapabilities({ notes, durability, ...others }: Capabilities): string {
  const warnings = Object.entries(others).map(([name, value]) => caveats[`${name} ${value}`])
  const all = [...warnings, durability && `Durability: ${durability}.`, notes].filter(Boolean)
  // Notes are written for the documentation, in Markdown.
  return all.join(' ').replace(/`(.+?)`/g, '“$1”')
}
