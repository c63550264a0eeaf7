/**
 * Commands: what a process does on request only, as `observer.command` offers it.
 */
import { useEffect, useState } from 'preact/hooks'
import type { ConsoleView } from './view.ts'

export interface Offer {
  readonly instance: string
  readonly name: string
  readonly access: 'view' | 'act'
}

/** Who offers one command by its name, or a family by the beginning that ends in a slash. */
export function offers(view: ConsoleView, wanted: string): Offer[] {
  return view.processes.flatMap(({ instance }) =>
    Object.entries((view.snapshots[instance]?.commands ?? {}) as Record<string, Offer['access']>)
      .filter(([name]) => (wanted.endsWith('/') ? name.startsWith(wanted) : name === wanted))
      .map(([name, access]) => ({ instance, name, access })),
  )
}

/**
 * Runs a command in one process. The time is 2 s unless given.
 * @throws an `Error` with a message for people, a `code` and an `outcome`.
 */
export async function ask<Output = unknown>(
  instance: string,
  name: string,
  input: unknown = null,
  { timeoutMs }: { readonly timeoutMs?: number } = {},
): Promise<Output> {
  const answer = await fetch('api/console/ask', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ instance, name, input, timeoutMs }),
  }).catch(() => undefined)
  const body: { output?: Output; error?: object } | undefined = await answer
    ?.json()
    .catch(() => undefined)
  if (body?.output !== undefined) return body.output
  const error = new Error('The server did not answer; it may have happened.')
  throw Object.assign(error, { code: 'outcome-unknown', outcome: 'unknown' }, body?.error)
}

/** Neither field is set while the first answer is on its way. */
export interface Answer<Output> {
  readonly output?: Output
  readonly error?: string
}

/** Asks when an argument changes, `revision` included. Without an instance it asks nobody. */
export function useAnswer<Output>(
  instance: string | undefined,
  name: string,
  input: unknown = null,
  revision: unknown = 0,
): Answer<Output> {
  const [answer, setAnswer] = useState<Answer<Output>>({})
  useEffect(() => {
    if (instance === undefined) return
    let current = true
    ask<Output>(instance, name, input).then(
      (output) => current && setAnswer({ output }),
      (error: Error) => current && setAnswer({ error: error.message }),
    )
    return () => {
      current = false
    }
  }, [instance, name, JSON.stringify(input), revision])
  return answer
}
