/**
 * Strict two-phase locking: a transaction locks each key before it uses it, and keeps all locks to its end. It writes
 * in place, and its undo log has the values that a rollback puts back.
 */
import { createLockTable, type Locker } from './lock-table.ts'
import { type ConcurrencyControl, install, type Scheduler, type Table } from './scheduler.ts'

/**
 * Strict two-phase locking for `transactionalStore`: serializable. Transactions wait for each other, and restart after a
 * deadlock.
 */
export function twoPhaseLocking(): ConcurrencyControl {
  return { control: 'two-phase locking', scheduler }
}

function scheduler(table: Table): Scheduler {
  const locks = createLockTable()
  return {
    begin(birth) {
      const locker: Locker = { birth, held: new Set() }
      const undo = new Map<string, string | undefined>()
      return {
        async read(key) {
          await locks.acquire(locker, key, 'shared')
          return table.get(key)
        },
        async write(key, text) {
          await locks.acquire(locker, key, 'exclusive')
          if (locker.held.size === 0) return // it ended between the grant and this turn
          if (!undo.has(key)) undo.set(key, table.get(key))
          install(table, [[key, text]])
        },
        commit: () => undo.clear(),
        end() {
          install(table, undo)
          undo.clear()
          locks.releaseAll(locker)
        },
      }
    },
  }
}
