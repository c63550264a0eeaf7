/**
 * Converts the state of a cluster of release 0.1 into a snapshot of format 2. It depends on that state alone, so every member
 * gets the same result.
 */

import { convertedRecords, counterKey, counterSpace } from '../../shared/format-1/records.ts'
import { encodeLines } from '../state-machine/snapshot.ts'
import type { Keyspace } from './keyspace.ts'
import type { RecordRow } from './record-table.ts'
import { firstLine, loadText } from './snapshot.ts'
import { emptyState, type State } from './state.ts'

export function convertedSnapshot(state: State): Iterable<string> {
  const { clusterId, timeMs, clockTerm } = state
  const keyspaces = [...state.keyspaces.from('')]
  const lastNumber = keyspaces.reduce((last, [, { writes }]) => (writes > last ? writes : last), 1n)
  const endpoints = [...state.doors].sort()
  return encodeLines(function* lines(): Generator<unknown> {
    yield ['holdfast-cluster', 2]
    yield [
      'machine',
      { clusterId, timeMs, wallOffsetMs: 0, lastNumber, clockTerm, doors: endpoints },
    ]
    for (const [name, space] of keyspaces) {
      yield ['keyspace', name]
      for (const { name, token, attemptId, holder, endsMs } of space.leases.picture()) {
        if (attemptId === undefined || endsMs <= timeMs) continue
        const holders = [{ token, attemptId, holder, endsMs, capacity: 1 }]
        yield ['lease', { name, holders, line: [] }]
      }
      for (const [name, rows] of recordsOf(space, timeMs)) {
        yield ['space', name]
        for (const row of rows.values()) yield ['record', row]
      }
    }
  })
}

/** Whether the backup whose text begins like this was written by 0.1. */
export function isOldBackup(start: string): boolean {
  return start.startsWith(firstLine)
}

/** Converts the text of a backup of 0.1 into format 2. */
export function convertedBackup(texts: Iterable<string>): Iterable<string> {
  const state = emptyState()
  loadText(state, texts)
  return convertedSnapshot(state)
}

function recordsOf({ records }: Keyspace, nowMs: number): Map<string, Map<string, RecordRow>> {
  const spaces = new Map<string, Map<string, RecordRow>>()
  const rowsOf = (space: string): Map<string, RecordRow> => {
    const rows = spaces.get(space) ?? new Map()
    spaces.set(space, rows)
    return rows
  }
  records.expire(nowMs)
  for (const { space, rows, sums } of records.picture().spaces) {
    for (const { dueMs, ...row } of rows) {
      for (const one of convertedRecords(space, row.key, row.value)) {
        const { key, value } = one
        if (one.isAlias && rowsOf(one.space).has(key)) continue
        const due = one.keepsDue && dueMs !== undefined ? { dueMs } : {}
        rowsOf(one.space).set(key, { ...row, key, value, ...due })
      }
    }
    for (const { key, sum } of sums) {
      const counter = counterKey(space, key)
      rowsOf(counterSpace).set(counter, { key: counter, value: String(sum), version: 1n })
    }
  }
  return spaces
}
