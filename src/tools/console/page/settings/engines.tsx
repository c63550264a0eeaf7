/**
 * The engine behind each port that is in use, and what its capabilities say that it cannot promise.
 */
import type { JSX } from 'preact'
import { useCommand } from '../data/commands.ts'
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { QueryResult } from '../parts/query-result.tsx'
import { byName } from '../parts/rows.tsx'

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

export function Engines({ view }: { readonly view: ConsoleView }): JSX.Element {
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
