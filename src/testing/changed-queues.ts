/**
 * A test fixture: a SQLite driver whose queue store is changed on purpose.
 */

import type { Driver } from '../core/ports/driver.ts'
import type { QueueStore } from '../core/ports/queue-store.ts'
import { sqlite } from '../drivers/sqlite/driver.ts'

/** For `holdfast({ queues: changedQueues('/test.db', (store) => …) })`. */
export function changedQueues(
  path: string,
  change: (store: QueueStore) => Partial<QueueStore>,
): Driver<'queues'> {
  return {
    name: 'changed',
    offers: { queues: true },
    async open(context) {
      const { queues, close } = await sqlite(path).open(context)
      return { queues: { ...queues, ...change(queues) }, close }
    },
  }
}
