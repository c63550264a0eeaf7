/**
 * Subscribes to the server's stream of views, and tracks the state of the connection.
 */
import { type Signal, signal } from '@preact/signals'
import type { ConsoleView, Session } from '../../server/view.ts'

export type { ConsoleEvent, ConsoleView, ProcessView } from '../../server/view.ts'

/** The latest view; `undefined` until the first has come. */
export const view: Signal<ConsoleView | undefined> = signal(undefined)
/** `locked`: the server wants its token first. */
export const connection: Signal<'opening' | 'live' | 'lost' | 'locked'> = signal('opening')

export const session: Signal<Session | undefined> = signal(undefined)

/** This affects only rendering. The server enforces access. */
export const mayAct = (): boolean => session.value?.access === 'act'

/** Under `dashboard()` this script and the API are named by the query alone, whatever the prefix is. */
export function apiUrl(route: string, query = ''): string {
  if (import.meta.url.includes('?file=')) return `?api=${route}${query && `&${query}`}`
  return `/api/console/${route}${query && `?${query}`}`
}

/** Whether `allow` has denied access since the page was loaded. */
export const isRefused: Signal<boolean> = signal(false)

const retryMs = 2_000
/**
 * A paused or partitioned server does not close the stream, so a timeout detects it. Large views arrive less often, so each
 * kilobyte adds a millisecond.
 */
const silentMs = 15_000
let silenceTimer: ReturnType<typeof setTimeout> | undefined

function expectView(withinMs: number): void {
  clearTimeout(silenceTimer)
  silenceTimer = setTimeout(markLost, withinMs)
}

function markLost(): void {
  if (connection.value !== 'locked') connection.value = 'lost'
}

/** The browser reconnects by itself, except after a refusal. */
function subscribe(): void {
  const source = new EventSource(apiUrl('stream'))
  expectView(silentMs)
  source.onmessage = ({ data }) => {
    expectView(silentMs + String(data).length / 1_000)
    view.value = JSON.parse(String(data)) as ConsoleView
    connection.value = 'live'
  }
  source.onerror = () => {
    markLost()
    if (source.readyState === EventSource.CLOSED) setTimeout(() => void openSession(), retryMs)
  }
}

/** Opens a session and subscribes, or shows the login form if a token is required. */
export async function openSession(token?: string): Promise<void> {
  const init =
    token === undefined ? {} : { method: 'POST', headers: { authorization: `Bearer ${token}` } }
  const response = await fetch(apiUrl('session'), init).catch(() => undefined)
  // The body is always read, because browsers report an unread response as aborted.
  const body: Session | undefined = await response?.json().catch(() => undefined)
  if (response?.ok) session.value = body
  isRefused.value = response?.status === 403
  if (response?.status === 401) {
    connection.value = 'locked'
  } else {
    if (connection.value === 'locked') connection.value = 'opening'
    subscribe()
  }
}
