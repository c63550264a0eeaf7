/**
 * The stored transactions whose id or tag is exactly the text in the search field.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { FindResult } from '../../work/stored-work.ts'
import type { WorkEntry } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { EmptyState, Panel } from '../parts/panel.tsx'
import { When } from '../parts/when.tsx'
import { EntryStatus, Failure } from '../work/parts.tsx'
import { useWork } from '../work/requests.ts'

const typingMs = 250

/** @param isOnly the page has nothing else to show, so an empty result is shown too. */
export function StoredWithId(props: {
  readonly id: string
  readonly isOnly: boolean
}): JSX.Element | null {
  const [id, setId] = useState(props.id)
  useEffect(() => {
    const timer = setTimeout(() => setId(props.id), typingMs)
    return () => clearTimeout(timer)
  }, [props.id])
  const { output, error } = useWork<FindResult>('find', { id }, 5_000)
  const failure = error ?? output?.failures.find(({ kind }) => kind === 'saga')?.message
  if (failure !== undefined) return <Failure error={failure} />
  const entries = output?.entries.filter(({ kind }) => kind === 'saga')
  if (entries === undefined || (entries.length === 0 && !props.isOnly)) return null
  return (
    <Panel id="with-id" title="Stored with this id or tag">
      {entries.length === 0 ? (
        <EmptyState title="None">
          The search takes a whole id, or a tag such as order=42.
        </EmptyState>
      ) : (
        <ColumnTable<WorkEntry>
          label="Stored transactions with this id or tag"
          rows={entries}
          keyOf={({ name, id }) => `${name}/${id}`}
          columns={[
            ['id', (entry) => <a href={workHref(entry)}>{entry.id}</a>, 'reason'],
            ['name', ({ name }) => name, 'reason'],
            ['status', (entry) => <EntryStatus entry={entry} />],
            ['reason', ({ error }) => error, 'w reason'],
            ['since', ({ atMs }) => <When atMs={atMs} />, 'w'],
          ]}
        />
      )}
    </Panel>
  )
}
