/**
 * The source of each kind of work. A source, and the feature behind it, is loaded when it is first used.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { WorkKind, WorkSource } from './types.ts'

export type WorkSources = Partial<Record<WorkKind, (node: HoldfastNode) => Promise<WorkSource>>>

export const workSources: WorkSources = {
  job: async (node) => (await import('./jobs/source.ts')).createJobSource(node, 'job'),
  workflow: async (node) => (await import('./jobs/source.ts')).createJobSource(node, 'workflow'),
  schedule: async (node) => (await import('./schedules/source.ts')).createScheduleSource(node),
  message: async (node) => (await import('./messages/source.ts')).openMessageSource(node),
  saga: async (node) => (await import('./sagas/source.ts')).openSagaSource(node),
  webhook: async (node) => (await import('./webhooks/source.ts')).openWebhookSource(node),
  outbox: async (node) => (await import('./outboxes/source.ts')).openOutboxSource(node),
  'half-message': async (node) =>
    (await import('./half-messages/source.ts')).openHalfMessageSource(node),
  branch: async (node) => (await import('./branches/source.ts')).openBranchSource(node),
}
