/**
 * The input of a transaction. It may hold customers' data, so it is fetched only when an operator asks.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { useCommand } from '../data/commands.ts'
import { Panel } from '../parts/panel.tsx'
import { Json, QueryResult } from '../parts/query-result.tsx'
import type { TransactionRow } from './transaction-list.ts'

interface StoredInput {
  readonly input?: unknown
  readonly inputLength?: number
}

export function Input({
  of: { instance, name, id },
}: {
  readonly of: TransactionRow
}): JSX.Element {
  const [wanted, setWanted] = useState(false)
  const result = useCommand<StoredInput>(wanted ? instance : undefined, 'transactions/input', {
    name,
    id,
  })
  return (
    <Panel id="input" title="Input">
      {wanted ? (
        <QueryResult answer={result}>{renderInput}</QueryResult>
      ) : (
        <button type="button" onClick={() => setWanted(true)}>
          Show the input
        </button>
      )}
    </Panel>
  )
}

function renderInput({ input, inputLength }: StoredInput): JSX.Element {
  if (input !== undefined) return <Json of={input} />
  return (
    <p class="q">
      {inputLength ? `It has ${inputLength} characters: too large to show.` : 'None is stored.'}
    </p>
  )
}
