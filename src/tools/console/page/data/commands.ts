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
export function findOffers(view: ConsoleView, nameOrPrefix: string): Offer[] {
  const instances = new Set([...view.processes.map(({ instance }) => instance), 'supervisor'])
  return [...instances].flatMap((instance) =>
    Object.entries((view.snapshots[instance]?.commands ?? {}) as Record<string, Offer['access']>)
      .filter(([name]) =>
        nameOrPrefix.endsWith('/') ? name.startsWith(nameOrPrefix) : name === nameOrPrefix,
      )
      .map(([name, access]) => ({ instance, name, access })),
  )
}

/** The first of these instances that offers the command. */
export function findInstance(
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
export async function sendCommand<Output = unknown>(
  instance: string,
  name: string,
  input: unknown = null,
  { timeoutMs }: { readonly timeoutMs?: number } = {},
): Promise<Output> {
  const response = await fetch(apiUrl('ask'), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ instance, name, input, timeoutMs }),
  }).catch(() => undefined)
  const body: { output?: Output; error?: object } | undefined = await response
    ?.json()
    .catch(() => undefined)
  if (body?.output !== undefined) return body.output
  const error = new Error('The server did not answer; it may have happened.')
  throw Object.assign(error, { code: 'outcome-unknown', outcome: 'unknown' }, body?.error)
}

/** Both fields are absent until the first response. */
export interface QueryState<Output> {
  readonly output?: Output
  readonly error?: string
}

/**
 * Runs a read-only command whenever an argument changes, and retries transient failures after 2 s. It does nothing without an
 * instance.
 */
export function useCommand<Output>(
  instance: string | undefined,
  name: string,
  input: unknown = null,
  revision: unknown = 0,
): QueryState<Output> {
  const [state, setState] = useState<QueryState<Output>>({})
  const [retries, setRetries] = useState(0)
  useEffect(() => {
    if (instance === undefined) return
    let isCurrent = true
    sendCommand<Output>(instance, name, input, { timeoutMs: retries === 0 ? 2_000 : 10_000 }).then(
      (output) => isCurrent && setState({ output }),
      ({ message, outcome, code }) => {
        if (!isCurrent) return
        setState({ error: message })
        if (outcome !== 'invalid' && code !== 'refused')
          setTimeout(() => isCurrent && setRetries(retries + 1), 2_000)
      },
    )
    return () => {
      isCurrent = false
    }
  }, [instance, name, JSON.stringify(input), revision, retries])
  return state
}
