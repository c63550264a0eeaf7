/**
 * Which configuration is in force: always the last one in the log, committed or not (thesis, 4.1), so that
 * cutting the log's tail brings the earlier one back.
 */

import type { PlacedConfiguration, RaftState } from '../state.ts'
import type { Configuration, Entry, SnapshotMark } from './entry.ts'
import { lastIndexOf, termAt, truncateLog } from './log.ts'

export function lastConfiguration(state: RaftState): PlacedConfiguration {
  const placed = state.configurations[state.configurations.length - 1]
  if (placed === undefined) throw new Error('a member without a configuration')
  return placed
}

export function activeConfiguration(state: RaftState): Configuration {
  return lastConfiguration(state).configuration
}

/** Whether the last configuration is uncommitted or joint. */
export function isChanging(state: RaftState): boolean {
  const { index, configuration } = lastConfiguration(state)
  return index > state.commit || configuration.outgoing.length > 0
}

/** Puts an entry at the end of the log. It must fit there. */
export function appendEntry(state: RaftState, entry: Entry): void {
  if (entry.index !== lastIndexOf(state.log) + 1) {
    throw new Error(`entry ${entry.index} does not follow ${lastIndexOf(state.log)}`)
  }
  state.log.entries.push(entry)
  if (entry.kind === 'configuration') {
    state.configurations.push({ index: entry.index, configuration: entry.configuration })
  }
}

/** Cuts the log's tail from `index` on, and goes back to the configuration before it. */
export function truncateFrom(state: RaftState, index: number): void {
  if (index <= state.commit) {
    throw new Error(`committed entry ${index} would be cut: commit index ${state.commit}`)
  }
  truncateLog(state.log, index)
  while (lastConfiguration(state).index >= index) state.configurations.pop()
}

/** Keeps only the last of the configurations that the snapshot covers. */
export function forgetConfigurations(state: RaftState, mark: SnapshotMark): void {
  const { configurations } = state
  while ((configurations[1]?.index ?? Infinity) <= mark.index) configurations.shift()
}

/** What a snapshot at `index` must carry; `undefined` if the log does not reach from there. */
export function markAt(state: RaftState, index: number): SnapshotMark | undefined {
  const term = termAt(state.log, index)
  if (term === undefined || index > state.commit) return undefined
  if (index === state.log.snapshot.index) return state.log.snapshot
  const placed = state.configurations.findLast((entry) => entry.index <= index)
  return placed === undefined ? undefined : { index, term, configuration: placed.configuration }
}
