/**
 * Optimistic concurrency control with forward validation: no transaction waits, and a commit invalidates each running
 * transaction that has read what it writes.
 *
 * After H. T. Kung and J. Robinson (1981), and T. Härder, "Observations on optimistic concurrency control" (1984).
 */
import {
  type ConcurrencyControl,
  Conflict,
  install,
  overlap,
  type Scheduler,
  type Table,
} from './scheduler.ts'

/** Optimistic concurrency control for `transactionalStore`: serializable, and best where conflicts are rare. */
export function optimistic(): ConcurrencyControl {
  return { control: 'optimistic', scheduler }
}

function scheduler(table: Table): Scheduler {
  /** The read sets of running transactions that no commit has overwritten. */
  const valid = new Set<Set<string>>()
  return {
    begin() {
      const reads = new Set<string>()
      valid.add(reads)
      function validate(): void {
        if (!valid.has(reads))
          throw new Conflict('another transaction has changed what this one read')
      }
      return {
        read(key) {
          validate()
          reads.add(key)
          return table.get(key)
        },
        commit(writes) {
          if (writes.size > 0) validate()
          for (const other of valid) if (overlap(writes, other)) valid.delete(other)
          install(table, writes)
        },
        end: () => valid.delete(reads),
      }
    },
  }
}
