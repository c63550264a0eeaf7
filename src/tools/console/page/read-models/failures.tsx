/**
 * What a read model lacks: the events that block a projection, its parked keys, and the rows that an index could not take.
 */
import type { JSX } from 'preact'
import { visibleText } from '../../work/visible-text.ts'
import type { ConsoleView } from '../data/view.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { AsOf, formatCount, pluralize } from '../parts/quantity.tsx'
import { matches } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { historyHref } from './key-history.tsx'
import { type ProjectionStatus, type ReadModel, selectRowFailures } from './read-model-list.ts'

interface FailingKey {
  readonly projection: string
  readonly aggregate: string
  readonly key: string
  readonly revision: number | undefined
  readonly effect: string
  readonly error: string | undefined
  readonly asOf: { readonly old: boolean; readonly atMs: number }
}

function listFailingKeys({ name, report }: ReadModel<ProjectionStatus>): FailingKey[] {
  if (report === undefined) return []
  const { blocked, parked = [] } = report.part
  const common = { projection: name, asOf: report }
  const keys = parked.map((one) => {
    const how = one.isAutomatic ? 'parked, and retried' : 'parked until resume()'
    return { ...one, ...common, effect: `${how}; lacks ${pluralize(one.waiting, 'command')}` }
  })
  if (blocked === undefined) return keys
  const effect = blocked.isRebuild ? 'blocks the rebuild' : 'blocks later events'
  return [{ ...blocked, ...common, effect }, ...keys]
}

const keyColumns: readonly Column<FailingKey>[] = [
  [
    'key',
    ({ aggregate, key, revision }) => (
      <a href={historyHref(aggregate, key, revision)}>
        {aggregate} {visibleText(key)}
      </a>
    ),
    'user-text',
  ],
  ['revision', ({ revision }) => revision ?? '–', 'num w'],
  [
    'effect',
    ({ projection, effect, asOf }) => (
      <>
        {projection}: {effect} <AsOf {...asOf} />
      </>
    ),
    'user-text',
  ],
  ['error', ({ error = '–' }) => error, 'user-text'],
]

export function FailingKeys(props: {
  readonly projections: readonly ReadModel<ProjectionStatus>[]
  readonly search: string
}): JSX.Element | null {
  const all = props.projections.flatMap(listFailingKeys)
  if (all.length === 0) return null
  const unlisted = props.projections.reduce((sum, { report }) => {
    const { parkedCount = 0, parked = [] } = report?.part ?? {}
    return sum + parkedCount - parked.length
  }, 0)
  return (
    <Panel id="failing-keys" title="Blocking events and parked keys">
      <ColumnTable
        label="Blocking events and parked keys"
        rows={all.filter((one) => matches(props.search, one.projection, one.aggregate, one.key))}
        keyOf={(one) => JSON.stringify([one.projection, one.aggregate, one.key, one.effect])}
        columns={keyColumns}
      />
      {unlisted > 0 && (
        <p class="more">
          Not listed: {pluralize(unlisted, 'newer parked key')}. <code>parked()</code> returns all.
        </p>
      )}
    </Panel>
  )
}

export function RowFailures(props: {
  readonly view: ConsoleView
  readonly search: string
}): JSX.Element | null {
  const all = selectRowFailures(props.view)
  if (all.length === 0) return null
  return (
    <Panel
      id="row-failures"
      title="Rows that could not be indexed"
      aside="the latest reports; the log has all, and a row may be corrected by now"
    >
      <ColumnTable
        label="Rows that could not be indexed"
        rows={all.filter(({ sentence }) => matches(props.search, sentence))}
        keyOf={({ instance, key, name }) => `${instance} ${key ?? name}`}
        columns={[
          ['report', ({ sentence }) => visibleText(sentence), 'user-text'],
          ['times', ({ count }) => formatCount(count), 'num'],
          ['last', ({ atMs }) => <When atMs={atMs} />, 'w'],
          ['process', ({ instance }) => instance, 'w'],
        ]}
      />
    </Panel>
  )
}
