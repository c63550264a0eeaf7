/**
 * Requests to the routes under `work/`, and hooks that poll them.
 */
import { type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import type { KindNames } from '../../work/stored-work.ts'
import type { WorkKind } from '../../work/types.ts'
import type { Answer } from '../data/ask.ts'
import { apiUrl } from '../data/view.ts'

export type Parameters = Readonly<Record<string, string | number | undefined>>

/** Grows after each action, so that everything on the page is read again. */
export const revision: Signal<number> = signal(0)

const noStore = 'This console has no connection to the store. Use dashboard() or holdfast console.'

export function queryOf(parameters: Parameters): string {
  const given = Object.entries(parameters).filter(([, value]) => (value ?? '') !== '')
  return String(new URLSearchParams(given.map(([name, value]) => [name, String(value)])))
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
  const answer = await fetch(apiUrl(`work/${route}`, queryOf(parameters)), init).catch(() => {})
  const read: { output?: Output; error?: object } | undefined = await answer?.json().catch(() => {})
  if (read?.output !== undefined) return read.output
  const error = new Error(answer?.status === 404 ? noStore : 'The server did not answer.')
  throw Object.assign(error, { outcome: 'unknown' }, read?.error)
}

/**
 * Calls `read` now, and then every `everyMs` while the page is visible. It backs off if the store is slow.
 * @param read must not reject.
 * @returns a function that stops the polling.
 */
export function poll(read: () => Promise<unknown>, everyMs: number): () => void {
  let timer: ReturnType<typeof setTimeout> | undefined
  let isStopped = false
  async function round(isFirst: boolean): Promise<void> {
    const beganMs = performance.now()
    if (isFirst || !document.hidden) await read()
    const pauseMs = Math.max(everyMs, Math.min(60_000, 10 * (performance.now() - beganMs)))
    if (!isStopped) timer = setTimeout(() => void round(false), pauseMs)
  }
  void round(true)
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
): Answer<Output> {
  const key = `${route}?${queryOf(parameters)}`
  const [answer, setAnswer] = useState<Answer<Output> & { readonly key?: string }>({})
  useEffect(() => {
    if (route === undefined) return
    let isCurrent = true
    const read = () =>
      request<Output>(route, parameters).then(
        (output) => isCurrent && setAnswer({ key, output }),
        ({ message }) =>
          isCurrent &&
          setAnswer((last) => ({ ...(last.key === key && last), key, error: message })),
      )
    const stop = poll(read, everyMs)
    return () => {
      isCurrent = false
      stop()
    }
  }, [key, revision.value])
  return answer.key === key ? answer : {}
}

/** The kinds that this console can read. */
export const knownKinds: Signal<readonly WorkKind[]> = signal([])
/** The names and counts of each kind, shared by the navigation, the overview, the search and the lists. */
export const namesByKind: Signal<Partial<Record<WorkKind, Answer<KindNames>>>> = signal({})

const answeredAtMs = new Map<WorkKind, number>()
/** A hidden page does not poll, and a slow store is asked once a minute. */
const staleMs = 90_000
const answerWithinMs = 10_000

export const staleKinds = (): WorkKind[] =>
  [...answeredAtMs].filter(([, atMs]) => Date.now() - atMs > staleMs).map(([kind]) => kind)

const latestRead = new Map<WorkKind, symbol>()

async function readNames(kind: WorkKind): Promise<void> {
  const own = Symbol()
  latestRead.set(kind, own)
  function show(answer: Answer<KindNames>): void {
    if (latestRead.get(kind) !== own) return
    answeredAtMs.set(kind, Date.now())
    namesByKind.value = { ...namesByKind.peek(), [kind]: answer }
  }
  const fail = (error: string): void => show({ ...namesByKind.peek()[kind], error })
  const overdue = setTimeout(fail, answerWithinMs, 'The store has not answered for 10 seconds.')
  await request<KindNames>('names', { kind }).then(
    (output) => show({ output }),
    ({ message }) => fail(message),
  )
  clearTimeout(overdue)
}

export function useNames(kind: WorkKind, isOffered = true): Answer<KindNames> {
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

export interface Trouble {
  readonly kind: WorkKind
  readonly name: string
  readonly status: string
  readonly count: number
}

/** The statuses that need an operator and have entries, largest first. */
export function troubles(): Trouble[] {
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
    .sort((one, other) => other.count - one.count)
}
