/**
 * Multi-version concurrency control: each transaction reads the snapshot of its beginning, and of two writers of one
 * key the first committer wins. The table has the newest values; older ones are found in the undo records of later
 * commits, as in InnoDB.
 *
 * Snapshot isolation allows write skew. Each such anomaly has two read-write antidependencies in a row, so
 * serializable snapshot isolation refuses the commit that would complete such a pair. After M. Cahill, U. Röhm and
 * A. Fekete, "Serializable isolation for snapshot databases" (2008).
 */

import { requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import {
  type ConcurrencyControl,
  Conflict,
  install,
  overlap,
  type Scheduler,
  type Table,
  type Writes,
} from './scheduler.ts'

export interface MvccOptions {
  /**
   * `snapshot` has fewer conflicts, and allows write skew.
   * @defaultValue 'serializable'
   */
  readonly isolation?: 'serializable' | 'snapshot'
}

const names = optionNames<MvccOptions>({ isolation: true }, { isolationLevel: 'isolation' })

/** Multi-version concurrency control for `transactionalStore`: readers and writers never wait for each other. */
export function mvcc(options: MvccOptions = {}): ConcurrencyControl {
  requireOptions('options of mvcc()', options)
  const { isolation = 'serializable' } = options
  requireOneOf('isolation', isolation, Object.keys(schedulers))
  requireKnownOptions('mvcc()', options, names)
  return {
    control: `mvcc, ${isolation}`,
    scheduler: schedulers[isolation],
  }
}

const schedulers = {
  serializable: (table: Table) => scheduler(table, true),
  snapshot: (table: Table) => scheduler(table, false),
}

/** The number of commits that are kept for old snapshots. A transaction with an older snapshot restarts. */
const historyMax = 10_000

interface Commit {
  readonly reads: ReadonlySet<string>
  /** The values that it replaced. */
  readonly undo: Writes
  /** It read something that a concurrent transaction had overwritten. */
  readonly readStale: boolean
}

function scheduler(table: Table, isSerializable: boolean): Scheduler {
  const history: Commit[] = []
  /** The number of commits before `history[0]`. */
  let horizon = 0
  /** The oldest first. */
  const snapshots = new Set<{ readonly commits: number }>()
  return {
    begin() {
      const snapshot = { commits: horizon + history.length }
      const reads = new Set<string>()
      snapshots.add(snapshot)
      function laterCommits(): readonly Commit[] {
        if (snapshot.commits >= horizon) return history.slice(snapshot.commits - horizon)
        throw new Conflict(`the snapshot is more than ${historyMax} commits old`)
      }
      return {
        read(key) {
          reads.add(key)
          // The first later commit that wrote the key has kept the value that this snapshot must see.
          const replaced = laterCommits().find(({ undo }) => undo.has(key))
          return (replaced?.undo ?? table).get(key)
        },
        commit(writes) {
          const concurrent = laterCommits()
          if (concurrent.some(({ undo }) => overlap(writes, undo))) {
            throw new Conflict('another writer of the same key has committed first')
          }
          // An antidependency leads from a reader to a concurrent writer of what it read. This commit is the middle of
          // a pair if it has one in each direction, and the start of a pair if a commit that it missed has one too.
          const missed = concurrent.filter(({ undo }) => overlap(undo, reads))
          const readStale = missed.length > 0
          const isPivot = readStale && concurrent.some((other) => overlap(writes, other.reads))
          const startsPair = missed.some((other) => other.readStale)
          if (isSerializable && (isPivot || startsPair)) {
            throw new Conflict('the commit could close a cycle of antidependencies')
          }
          const undo = new Map([...writes.keys()].map((key) => [key, table.get(key)]))
          history.push({ reads, undo, readStale })
          install(table, writes)
        },
        end() {
          snapshots.delete(snapshot)
          const [oldest] = snapshots
          const unused = oldest === undefined ? history.length : oldest.commits - horizon
          const dropped = history.splice(0, Math.max(unused, history.length - historyMax))
          horizon += dropped.length
        },
      }
    },
  }
}
