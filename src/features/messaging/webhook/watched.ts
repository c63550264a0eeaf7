/**
 * How far an undelivered webhook has come, from its stored state.
 */
import type { WatchedFamily } from '../../../core/primitives/decision/attention/attention.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import type { WebhookState } from './schedule.ts'

export const watchedWebhooks: WatchedFamily = {
  prefix: 'webhook/',
  isPatient: true,
  progressOf: ({ state: { reason, history, sinceMs } }: Decision<WebhookState, unknown>) => ({
    isParked: reason !== undefined,
    activeAtMs: Math.max(sinceMs, history?.at(-1)?.atMs ?? 0),
  }),
}
