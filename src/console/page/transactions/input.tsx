/**
 * The input of a transaction. It may hold customers' data, so it is fetched only when an operator asks.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { useAnswer } from '../data/ask.ts'
import { Answered, Json } from '../parts/answered.tsx'
import { Panel } from '../parts/panel.tsx'
import type { Listed } from './transaction-list.ts'

interface Stored {
  readonly input?: unknown
  readonly inputLength?: number
}

export function Input({ of: { instance, name, id } }: { readonly of: Listed }): JSX.Element {
  const [wanted, setWanted] = useState(false)
  const answer = useAnswer<Stored>(wanted ? instance : undefined, 'transactions/input', {
    name,
    id,
  })
  return (
    <Panel id="input" title="Input">
      {wanted ? (
        <Answered answer={answer}>{shown}</Answered>
      ) : (
        <button type="button" onClick={() => setWanted(true)}>
          Show the input
        </button>
      )}
    </Panel>
  )
}

function shown({ input, inputLength }: Stored): JSX.Element {
  if (input !== undefined) return <Json of={input} />
  return (
    <p class="q">
      {inputLength ? `It has ${inputLength} characters: too large to show.` : 'None is stored.'}
    </p>
  )
}
