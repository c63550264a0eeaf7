/**
 * The source of a kind for which the node has no engine.
 */
import { skipAll } from './batches.ts'
import { gone } from './results.ts'
import type { WorkSource, WorkStatus } from './types.ts'

export const emptySource = (statuses: readonly WorkStatus[]): WorkSource => ({
  statuses,
  names: async () => [],
  list: async () => ({ entries: [] }),
  find: async () => [],
  show: async () => undefined,
  act: async (_name, _action, target) => skipAll(target, gone),
})
