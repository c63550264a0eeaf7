/**
 * Discards a webhook that has ended: its body, the path of its URL and its errors are deleted. A tombstone stays until the
 * retention ends, so that a repeated `send` does not deliver it again.
 */
import type { DecisionContext } from '../../../core/primitives/decision/conditional-write.ts'
import { updateDecision } from '../../../core/primitives/decision/update-decision.ts'
import type { WebhookState } from './schedule.ts'

/**
 * @param key of the webhook's decision: `webhook/NAME/ID`.
 * @returns `false` if it is absent, can still be sent, or was discarded before.
 */
export async function discardEndedWebhook(context: DecisionContext, key: string): Promise<boolean> {
  let isDiscarded = false
  await updateDecision(context, key, (document) => {
    const state = document?.state as WebhookState | null | undefined
    if (document?.status !== 'settled' || !state || state.isDiscarded) return undefined
    const { to, sinceMs, failures, attempts, answer, history } = state
    const tombstone: WebhookState = {
      isDiscarded: true,
      to: new URL(to).origin,
      body: '{}',
      sinceMs: history?.at(-1)?.atMs ?? sinceMs,
      failures,
      attempts,
      ...(answer !== undefined && { answer }),
      ...(state.reason !== undefined && { reason: 'its reason was discarded' }),
    }
    isDiscarded = true
    return { ...document, requests: [], state: tombstone }
  })
  return isDiscarded
}
