/**
 * Sends an operator's request to one process, and shows its answer.
 */
import { notify } from '../parts/dialog.tsx'

export async function operate(
  instance: string,
  subject: 'transactions' | 'rollouts',
  request: { readonly id: string; readonly action: string; readonly [more: string]: unknown },
): Promise<void> {
  const answer = await fetch(`/api/processes/${encodeURIComponent(instance)}/${subject}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(request),
  }).catch(() => undefined)
  const body: { error?: { message?: string } } | undefined = await answer
    ?.json()
    .catch(() => undefined)
  const failure = body?.error?.message ?? 'The server did not answer; it may have happened.'
  notify(answer?.ok ? `${request.id}: ${request.action} is requested.` : failure)
}
