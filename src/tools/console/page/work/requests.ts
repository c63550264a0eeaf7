/**
 * Requests to the routes under `work/`, and hooks that poll them.
 */
import { type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import type { KindNames } from '../../work/stored-work.ts'
import type { WorkKind } from '../../work/types.ts'
import type { QueryState } from '../data/commands.ts'
import { apiUrl } from '../data/view.ts'

export type Parameters = Readonly<Record<string, string | number | undefined>>

/** Grows after each action, so that everything on the page is read again. */
export const revision: Signal<number> = signal(0)

/** A broker shows dead letters only by delivering them, and meanwhile hides them from others. */
export const brokerPollMs = 600_000

const noStore = 'This console has no connection to the store. Use dashboard() or holdfast console.'

export function toQueryString(parameters: Parameters): string {
  const entries = Object.entries(parameters).filter(([, value]) => (value ?? '') !== '')
  return String(new URLSearchParams(entries.map(([name, value]) => [name, String(value)])))
}

/**
 * With a body, it posts.
 * @throws an `Error` with a message for people and an `outcome`.
 */
export async function request<Output>(
  route: string,
  parameters: Parameters = {},
  body?: object,
): Promise<Output> {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  const init = body === undefined ? {} : { ...post, body: JSON.stringify(body) }
  // Both failures become the error below.
  const response = await fetch(apiUrl(`work/${route}`, toQueryString(parameters)), init).catch(
    () => {},
  )
  const result: { output?: Output; error?: object } | undefined = await response
    ?.json()
    .catch(() => {})
  if (result?.output !== undefined) return result.output
  const error = new Error(response?.status === 404 ? noStore : 'The server did not answer.')
  throw Object.assign(error, { outcome: 'unknown' }, result?.error)
}

/**
 * Calls `read` now, and then every `everyMs` while the page is visible. It backs off if the store is slow.
 * @param read must not reject.
 * @returns a function that stops the polling.
 */
export function poll(read: () => Promise<unknown>, everyMs: number): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined
  let isStopped = false
  async function tick(isFirst: boolean): Promise<void> {
    const beganMs = performance.now()
    if (isFirst || !document.hidden) await read()
    const pauseMs = Math.max(everyMs, Math.min(60_000, 10 * (performance.now() - beganMs)))
    if (!isStopped) timer = setTimeout(() => void tick(false), pauseMs)
  }
  void tick(true)
  return () => {
    isStopped = true
    clearTimeout(timer)
  }
}

/** After a failure it has the error and the last output. Without a route it reads nothing. */
export function useWork<Output>(
  route: string | undefined,
  parameters: Parameters,
  everyMs = 2_000,
): QueryState<Output> {
  const key = `${route}?${toQueryString(parameters)}`
  const [state, setState] = useState<QueryState<Output> & { readonly key?: string }>({})
  useEffect(() => {
    if (route === undefined) return
    let isCurrent = true
    const read = () =>
      request<Output>(route, parameters).then(
        (output) => isCurrent && setState({ key, output }),
        ({ message }) =>
          isCurrent && setState((last) => ({ ...(last.key === key && last), key, error: message })),
      )
    const stop = poll(read, everyMs)
    return () => {
      isCurrent = false
      stop()
    }
  }, [key, revision.value])
  return state.key === key ? state : {}
}

/** The kinds that this console can read. */
export const knownKinds: Signal<readonly WorkKind[]> = signal([])
/** The names and counts of each kind, shared by the navigation, the overview, the search and the lists. */
export const namesByKind: Signal<Partial<Record<WorkKind, QueryState<KindNames>>>> = signal({})

const loadedAtMs = new Map<WorkKind, number>()
/** A hidden page does not poll, and a slow store is asked once a minute. */
const staleMs = 90_000
const timeoutMs = 10_000

export const staleKinds = (): WorkKind[] =>
  [...loadedAtMs].filter(([, atMs]) => Date.now() - atMs > staleMs).map(([kind]) => kind)

/** Several hooks poll one kind. Only the read that began last may show its result, so a slow answer cannot replace a newer one. */
const latestRead = new Map<WorkKind, symbol>()

async function readNames(kind: WorkKind): Promise<void> {
  const readId = Symbol()
  latestRead.set(kind, readId)
  function show(result: QueryState<KindNames>): void {
    if (latestRead.get(kind) !== readId) return
    loadedAtMs.set(kind, Date.now())
    namesByKind.value = { ...namesByKind.peek(), [kind]: result }
  }
  const fail = (error: string): void => show({ ...namesByKind.peek()[kind], error })
  const overdue = setTimeout(fail, timeoutMs, 'The store has not answered for 10 seconds.')
  await request<KindNames>('names', { kind }).then(
    (output) => show({ output }),
    ({ message }) => fail(message),
  )
  clearTimeout(overdue)
}

export function useNames(kind: WorkKind, isOffered = true): QueryState<KindNames> {
  useEffect(
    () => (isOffered ? poll(() => readNames(kind), 2_000) : undefined),
    [kind, isOffered, revision.value],
  )
  return namesByKind.value[kind] ?? {}
}

/** Keeps the counts of all kinds roughly fresh. */
export function useAllNames(isOffered: boolean, everyMs: number): void {
  useEffect(() => {
    if (!isOffered) return
    async function read(): Promise<void> {
      // If the server does not answer, the frame says so.
      if (knownKinds.peek().length === 0)
        knownKinds.value = await request<WorkKind[]>('kinds').catch(() => [])
      await Promise.all(knownKinds.peek().map(readNames))
    }
    return poll(read, everyMs)
  }, [isOffered, everyMs])
}

export interface Problem {
  readonly kind: WorkKind
  readonly name: string
  readonly status: string
  readonly count: number
}

/** The statuses that need an operator and have entries, largest first. */
export function listProblems(): Problem[] {
  const all = Object.values(namesByKind.value).flatMap(({ output }) => output ?? [])
  return all
    .flatMap(({ kind, statuses, names }) =>
      statuses
        .filter(({ tone }) => tone === 'bad')
        .flatMap(({ status }) =>
          names.map(({ name, counts }) => ({ kind, name, status, count: counts[status] ?? 0 })),
        ),
    )
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count)
}
