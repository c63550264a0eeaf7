/**
 * The events of one key of an aggregate, in pages. A process that defines the aggregate reads them, and only for operators.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { HistoryPage } from '../../../../features/events/event-sourcing/history.ts'
import { visibleText } from '../../work/visible-text.ts'
import { findOffers, useCommand } from '../data/commands.ts'
import { readSections } from '../data/published.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { hrefOf, route } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { JsonView } from '../parts/copy.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { QueryResult } from '../parts/query-result.tsx'
import { byName } from '../parts/rows.tsx'
import { When } from '../parts/when.tsx'
import { Facts } from '../work/parts.tsx'

const prefix = 'aggregates/'
const pageLength = 20

export function listAggregates(view: ConsoleView): string[] {
  const names = readSections(view, prefix).map(({ section }) => section.slice(prefix.length))
  return [...new Set(names)].sort(byName)
}

/** @param from the first revision to show. */
export const historyHref = (aggregate: string, key: string, from = 1): string =>
  `${hrefOf('read-models', aggregate)}?${new URLSearchParams({ key, from: String(from) })}`

export function Aggregates({ names }: { readonly names: readonly string[] }): JSX.Element | null {
  if (names.length === 0) return null
  return (
    <Panel id="aggregates" title="Aggregates" aside="open one to read the events of a key">
      <ColumnTable
        label="Aggregates"
        rows={names}
        keyOf={(name) => name}
        columns={[['name', (name) => <a href={hrefOf('read-models', name)}>{name}</a>]]}
      />
    </Panel>
  )
}

function Command({ of }: { readonly of: HistoryPage['commands'][number] }): JSX.Element {
  const { revision, id, atMs, metadata, events } = of
  const facts = Object.entries(metadata).map(([label, text]) => ({
    label: visibleText(label),
    text: visibleText(text),
  }))
  return (
    <li data-revision={revision}>
      <div class="attempt">
        <b>Revision {revision}</b>
        <span class="q prose">{visibleText(id)}</span>
        <span class="q">
          <When atMs={atMs} />
        </span>
        {events[0] && <span class="q">version {events[0].version}</span>}
      </div>
      {facts.length > 0 && <Facts facts={facts} />}
      {events.length === 0 && <p class="q">This command has no events.</p>}
      {events.map(({ value }, at) => (
        <JsonView key={at} of={value} />
      ))}
    </li>
  )
}

function Events(props: {
  readonly instance: string
  readonly aggregate: string
  readonly streamKey: string
  readonly from: number
}): JSX.Element {
  const { instance, aggregate, streamKey: key, from } = props
  const input = { key, after: from - 1, limit: pageLength }
  const answer = useCommand<HistoryPage>(instance, `${prefix}${aggregate}/events`, input)
  const none = from > 1 ? `No events from revision ${from} on.` : 'No events, or they were erased.'
  return (
    <Panel id="events" title={`Events of ${visibleText(key)}`} aside="oldest first, as stored">
      <QueryResult answer={answer}>
        {({ commands, next }) => (
          <>
            {commands.length === 0 && <p class="q">{none}</p>}
            <ol class="attempts">
              {commands.map((command) => (
                <Command key={command.revision} of={command} />
              ))}
            </ol>
            <div class="row">
              {from > 1 && (
                <a href={historyHref(aggregate, key, Math.max(1, from - pageLength))}>Earlier</a>
              )}
              {next !== undefined && <a href={historyHref(aggregate, key, next + 1)}>Later</a>}
            </div>
          </>
        )}
      </QueryResult>
    </Panel>
  )
}

export function KeyHistory(props: {
  readonly view: ConsoleView
  readonly id: string
}): JSX.Element {
  const { view, id: aggregate } = props
  const { query } = route.value
  const [reads, setReads] = useState(0)
  const key = query.get('key') ?? ''
  const from = Math.max(1, Number.parseInt(query.get('from') ?? '', 10) || 1)
  const [offer] = findOffers(view, `${prefix}${aggregate}/events`)
  const head = <Head title={aggregate} up={['read-models', 'Read models']} />
  if (!mayAct() || offer === undefined) {
    return (
      <>
        {head}
        <Panel id="events" title="Events">
          <p class="q">
            {mayAct()
              ? 'No process that answers can read the events of this aggregate.'
              : 'Only operators can see events.'}
          </p>
        </Panel>
      </>
    )
  }
  // As a `key`, it keeps the events of one address from being shown under the next.
  const address = historyHref(aggregate, key, from)
  function open(event: SubmitEvent): void {
    event.preventDefault()
    const form = new FormData(event.currentTarget as HTMLFormElement)
    const chosen = historyHref(aggregate, String(form.get('key')), Number(form.get('from')) || 1)
    if (chosen === address) setReads(reads + 1)
    else location.hash = chosen
  }
  return (
    <>
      {head}
      <form key={`form ${address}`} class="row" onSubmit={open}>
        <input name="key" aria-label="Key" placeholder="Key" defaultValue={key} required />
        <input
          name="from"
          type="number"
          min={1}
          aria-label="From revision"
          placeholder="From revision"
        />
        <button type="submit">Show events</button>
      </form>
      {key !== '' && (
        <Events
          key={`${address} ${reads}`}
          instance={offer.instance}
          aggregate={aggregate}
          streamKey={key}
          from={from}
        />
      )}
    </>
  )
}
