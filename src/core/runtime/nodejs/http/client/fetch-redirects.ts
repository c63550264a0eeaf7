/**
 * Reports the redirects that the global `fetch` receives. Its errors do not show that it was following one.
 */
import { type Channel, channel } from 'node:diagnostics_channel'

interface HeadersMessage {
  readonly request?: { readonly origin?: string | URL }
  readonly response?: { readonly statusCode?: number }
}

const redirectStatuses: readonly unknown[] = [301, 302, 303, 307, 308]
const watchers = new Set<{ readonly address: string; redirected(): void }>()
let responses: Channel | undefined

export function watchRedirects(address: string, redirected: () => void): () => void {
  if (responses === undefined) {
    responses = channel('undici:request:headers')
    responses.subscribe((message) => onHeaders(message as HeadersMessage))
  }
  const watcher = { address, redirected }
  watchers.add(watcher)
  return () => void watchers.delete(watcher)
}

function onHeaders({ request, response }: HeadersMessage): void {
  if (!redirectStatuses.includes(response?.statusCode)) return
  for (const { address, redirected } of watchers)
    if (mayBeAt(String(request?.origin), address)) redirected()
}

function mayBeAt(origin: string, address: string): boolean {
  try {
    return new URL(origin).host === new URL(`//${address}`, origin).host
  } catch {
    return true
  }
}
