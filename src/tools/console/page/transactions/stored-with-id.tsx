/**
 * The stored transactions that have exactly the id in the search field.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { FindResult } from '../../work/stored-work.ts'
import type { WorkEntry } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { Panel } from '../parts/panel.tsx'
import { When } from '../parts/when.tsx'
import { Failure, Status } from '../work/parts.tsx'
import { request } from '../work/requests.ts'

const typingMs = 250

export function StoredWithId({ id }: { readonly id: string }): JSX.Element | null {
  const [found, setFound] = useState<{
    id: string
    entries: WorkEntry[]
    error?: string | undefined
  }>()
  useEffect(() => {
    let isCurrent = true
    async function search(): Promise<void> {
      const next = await request<FindResult>('find', { id }).then(
        ({ entries, failures }) => ({
          entries: entries.filter(({ kind }) => kind === 'saga'),
          error: failures.find(({ kind }) => kind === 'saga')?.message,
        }),
        ({ message }: Error) => ({ entries: [], error: message }),
      )
      if (isCurrent) setFound({ id, ...next })
    }
    const timer = setTimeout(() => void search(), typingMs)
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [id])
  if (found?.id !== id) return null
  if (found.entries.length === 0) return <Failure error={found.error} />
  return (
    <Panel id="with-id" title="Stored with this id">
      <ColumnTable<WorkEntry>
        label="Stored transactions with this id"
        rows={found.entries}
        keyOf={({ name }) => name}
        columns={[
          ['id', (entry) => <a href={workHref(entry)}>{entry.id}</a>, 'reason'],
          ['name', ({ name }) => name, 'reason'],
          ['status', ({ status }) => <Status kind="saga" status={status} />],
          ['reason', ({ error }) => error, 'w reason'],
          ['since', ({ atMs }) => <When atMs={atMs} />, 'w'],
        ]}
      />
    </Panel>
  )
}
