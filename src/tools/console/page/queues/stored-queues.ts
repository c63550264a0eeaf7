/**
 * The queues in the store. A console without a store has none.
 */
import type { KindNames } from '../../work/stored-work.ts'
import type { QueryState } from '../data/commands.ts'
import { session } from '../data/view.ts'
import { useNames } from '../work/requests.ts'

export const useStoredQueues = (): QueryState<KindNames> =>
  useNames('message', session.value?.readsStore === true)
