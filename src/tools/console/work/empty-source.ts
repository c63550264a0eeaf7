/**
 * The source of a kind for which the node has no engine.
 */
import type { WorkSource, WorkStatus } from './types.ts'

export const emptySource = (statuses: readonly WorkStatus[]): WorkSource => ({
  statuses,
  names: async () => [],
  list: async () => ({ entries: [] }),
  find: async () => [],
  show: async () => undefined,
  act: async (_name, _action, { ids = [] }) => ({ applied: 0, skipped: ids.length }),
})
