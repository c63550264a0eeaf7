/**
 * Runs the commands that processes register with `observer.command`.
 */
import { useEffect, useState } from 'preact/hooks'
import { apiUrl, type ConsoleView } from './view.ts'

export interface Offer {
  readonly instance: string
  readonly name: string
  readonly access: 'view' | 'act'
}

/** Finds the processes that offer a command, by its name or by a prefix that ends in a slash. */
export function offers(view: ConsoleView, wanted: string): Offer[] {
  const instances = new Set([...view.processes.map(({ instance }) => instance), 'supervisor'])
  return [...instances].flatMap((instance) =>
    Object.entries((view.snapshots[instance]?.commands ?? {}) as Record<string, Offer['access']>)
      .filter(([name]) => (wanted.endsWith('/') ? name.startsWith(wanted) : name === wanted))
      .map(([name, access]) => ({ instance, name, access })),
  )
}

/** The first of these instances that offers the command. */
export function offerer(
  view: ConsoleView,
  name: string,
  instances: readonly string[],
): string | undefined {
  return instances.find((instance) => name in Object(view.snapshots[instance]?.commands))
}

/**
 * Runs a command in one process. The default timeout is 2 s.
 * @throws an `Error` with a readable message, a `code` and an `outcome`.
 */
export async function ask<Output = unknown>(
  instance: string,
  name: string,
  input: unknown = null,
  { timeoutMs }: { readonly timeoutMs?: number } = {},
): Promise<Output> {
  const answer = await fetch(apiUrl('ask'), {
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

/** Both fields are absent until the first response. */
export interface Answer<Output> {
  readonly output?: Output
  readonly error?: string
}

/**
 * Runs a read-only command whenever an argument changes, and retries transient failures after 2 s. It does nothing without an
 * instance.
 */
export function useAnswer<Output>(
  instance: string | undefined,
  name: string,
  input: unknown = null,
  revision: unknown = 0,
): Answer<Output> {
  const [answer, setAnswer] = useState<Answer<Output>>({})
  const [retries, setRetries] = useState(0)
  useEffect(() => {
    if (instance === undefined) return
    let current = true
    ask<Output>(instance, name, input, { timeoutMs: retries === 0 ? 2_000 : 10_000 }).then(
      (output) => current && setAnswer({ output }),
      ({ message, outcome, code }) => {
        if (!current) return
        setAnswer({ error: message })
        if (outcome !== 'invalid' && code !== 'refused')
          setTimeout(() => current && setRetries(retries + 1), 2_000)
      },
    )
    return () => {
      current = false
    }
  }, [instance, name, JSON.stringify(input), revision, retries])
  return answer
}
