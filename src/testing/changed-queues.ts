/**
 * A test fixture: a SQLite driver whose queue store is changed on purpose.
 */
import { sqlite } from '../drivers/sqlite/driver.ts'
import type { Driver } from '../ports/driver.ts'
import type { QueueStore } from '../ports/queue-store.ts'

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
