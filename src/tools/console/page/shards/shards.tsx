/**
 * Shards: the buckets of each database, their sizes, a running resharding, and the findings in the schema and the data.
 */
import { Fragment, type JSX } from 'preact'
import type { DatabaseStatus, ShardsStatus } from '../../../../features/sharding/status/types.ts'
import { findOffers, useCommand } from '../data/commands.ts'
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { ActionButton } from '../parts/action-button.tsx'
import { ColumnTable } from '../parts/column-table.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatCount, formatTime, pluralize } from '../parts/quantity.tsx'
import { DataFindings, SchemaFindings } from './findings.tsx'

interface Definition {
  readonly name: string
  readonly placement: string
}

type Sizes = Readonly<Record<number, number>> | undefined

const refreshMs = 3_000

export function Shards({ view }: { readonly view: ConsoleView }): JSX.Element {
  const sets = groupBy(readSections<Definition>(view, 'shards/'), ({ part }) => part.name)
  return (
    <>
      <Head title="Shards" />
      <div class="stack">
        {[...sets].map(([name, [{ part }]]) => (
          <Fragment key={name}>
            <ShardsPanel view={view} {...part} />
            <SchemaFindings view={view} name={name} />
            <DataFindings view={view} name={name} />
          </Fragment>
        ))}
      </div>
      {sets.size === 0 && (
        <EmptyState title="No process has shards">
          {"Define them with shards(node, 'shop', { databases, placement, tables })."}
        </EmptyState>
      )}
    </>
  )
}

function ShardsPanel({ view, name, placement }: Definition & { view: ConsoleView }): JSX.Element {
  const command = `shards/${name}/status`
  const instance = findOffers(view, command)[0]?.instance
  const revision = Math.floor(view.nowMs / refreshMs)
  const { output, error } = useCommand<ShardsStatus>(instance, command, null, revision)
  const count = output?.count
  const sizes = count?.endedAtMs && !count.error ? count.rows : undefined
  return (
    <Panel id={`shards-${name}`} title={name} aside={placement}>
      {instance === undefined && <p class="note">No running process reports these buckets.</p>}
      {error && <p class="note bad">{error}</p>}
      {output && <Databases databases={output.databases} sizes={sizes} />}
      {output?.resharding && <Resharding {...output.resharding} />}
      <p class="note">
        {describeCount(count)}{' '}
        <ActionButton
          verb="Count rows"
          title={`Count the rows of each bucket of ${name}?`}
          say="This reads the whole index of the shard key in every table, one page at a time."
          instance={instance ?? ''}
          command={`shards/${name}/count`}
          input={{ name }}
          done="The count has begun."
        />
      </p>
    </Panel>
  )
}

function describeCount(count: ShardsStatus['count']): string {
  if (count === undefined) return 'The rows have not been counted.'
  if (count.error) return `The count failed: ${count.error}.`
  const rows = pluralize(sum(Object.values(count.rows)), 'row')
  return count.endedAtMs
    ? `${rows} at ${formatTime(count.endedAtMs)}. A stronger colour means more rows.`
    : `Counting: ${rows} so far.`
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0)

function Resharding(props: NonNullable<ShardsStatus['resharding']>) {
  const { id, name, status, rowsCopied = 0, keyInProgress, error } = props
  return (
    <p class={`note ${error ? 'bad' : 'warn'}`}>
      The resharding {id} is {name === 'move back' ? 'rolling back' : 'running'}
      {status && `: ${status}`}.
      {rowsCopied > 0 && ` It has copied ${rowsCopied.toLocaleString('en')} rows.`}
      {keyInProgress && ` The key in progress is ${keyInProgress}.`}
      {error && ` Its last attempt failed: ${error}`}
    </p>
  )
}

function Databases(props: { databases: readonly DatabaseStatus[]; sizes: Sizes }): JSX.Element {
  const { databases, sizes } = props
  const sizesOf = ({ buckets }: DatabaseStatus) => buckets.map(([at]) => sizes?.[at] ?? 0)
  const rows = (count: number): string => (sizes ? formatCount(count) : '–')
  const moving = ({ buckets }: DatabaseStatus) => buckets.filter(([, target]) => target).length
  return (
    <>
      <ColumnTable
        label="Databases"
        rows={databases}
        keyOf={({ name }) => name}
        columns={[
          ['database', ({ name }) => name],
          ['buckets', ({ buckets }) => formatCount(buckets.length), 'num'],
          ['leaving', (database) => formatCount(moving(database)), 'num'],
          ['rows', (database) => rows(sum(sizesOf(database))), 'num'],
          ['largest bucket', (database) => rows(Math.max(0, ...sizesOf(database))), 'num w'],
        ]}
      />
      {databases.map((database) => (
        <Buckets key={database.name} {...database} sizes={sizes} />
      ))}
    </>
  )
}

function Buckets({ name, buckets, error, sizes }: DatabaseStatus & { sizes: Sizes }): JSX.Element {
  const largest = Math.max(1, ...Object.values(sizes ?? {}))
  const describe = (at: number, target?: string): string =>
    [`bucket ${at}`, sizes && pluralize(sizes[at] ?? 0, 'row'), target && `moving to ${target}`]
      .filter(Boolean)
      .join(', ')
  return (
    <div class={error ? 'note bad' : 'note'}>
      {name} {error && <span>cannot be read: {error}</span>}
      <div
        class="buckets"
        role="img"
        aria-label={`${pluralize(buckets.length, 'bucket')} in ${name}`}
      >
        {buckets.map(([at, target]) => (
          <i
            key={at}
            class={target && 'moving'}
            title={describe(at, target)}
            style={{ opacity: target ? 1 : 0.2 + (0.8 * (sizes?.[at] ?? 0)) / largest }}
          />
        ))}
      </div>
    </div>
  )
}
