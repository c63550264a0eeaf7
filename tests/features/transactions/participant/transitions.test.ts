/**
 * Every operation in every state of a marker, in a user's transaction and in batches.
 */
import { describe, expect, it } from 'vitest'
import { isRefusal, refuse } from '../../../../src/core/errors/errors.ts'
import type { SqlDatabase } from '../../../../src/core/ports/sql-database.ts'
import { sqliteDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { markerTable } from '../../../../src/features/transactions/participant/batch-marker.ts'
import { runBatchTransition } from '../../../../src/features/transactions/participant/batch-transition.ts'
import { runLockedTransition } from '../../../../src/features/transactions/participant/locked-transition.ts'
import { runSync } from '../../../../src/features/transactions/participant/savepoints.ts'
import type {
  MarkerState,
  Operation,
} from '../../../../src/features/transactions/participant/transitions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

type Row = readonly [
  operation: Operation,
  before: MarkerState,
  effect: 'runs' | 'skips' | 'rejects',
  after: MarkerState,
  afterRefusal: MarkerState,
  batches: number,
]

const rows: readonly Row[] = [
  ['apply', 'new', 'runs', 'applied', 'refused', 1],
  ['apply', 'applied', 'skips', 'applied', 'applied', 2],
  ['apply', 'confirmed', 'skips', 'confirmed', 'confirmed', 2],
  ['apply', 'refused', 'skips', 'refused', 'refused', 2],
  ['apply', 'undone', 'skips', 'undone', 'undone', 2],
  ['confirm', 'new', 'rejects', 'new', 'new', 2],
  ['confirm', 'applied', 'runs', 'confirmed', 'applied', 1],
  ['confirm', 'confirmed', 'skips', 'confirmed', 'confirmed', 2],
  ['confirm', 'refused', 'rejects', 'refused', 'refused', 2],
  ['confirm', 'undone', 'rejects', 'undone', 'undone', 2],
  ['undo', 'new', 'skips', 'undone', 'undone', 2],
  ['undo', 'applied', 'runs', 'undone', 'applied', 1],
  ['undo', 'confirmed', 'rejects', 'confirmed', 'confirmed', 3],
  ['undo', 'refused', 'skips', 'refused', 'refused', 3],
  ['undo', 'undone', 'skips', 'undone', 'undone', 3],
]

function locked(operation: Operation, before: MarkerState, result?: unknown, release?: () => void) {
  const seen = { effect: 'skips', after: before }
  function work(): unknown {
    seen.effect = 'runs'
    return result
  }
  try {
    runSync(
      runLockedTransition(operation, 'a', { state: before, result: 'null' }, work, {
        onApplied() {},
        onRepeat() {},
        ifNotApplied: release,
        guarded: (call) => call(),
        change: ({ state }) => Object.assign(seen, { after: state }),
        textOf: (value) => JSON.stringify(value ?? null),
        refused() {},
      }),
    )
  } catch (error) {
    if (isRefusal(error)) return seen
    expect(error).toMatchObject({ code: 'invalid-argument', details: { state: before } })
    seen.effect = 'rejects'
  }
  return seen
}

describe('the transitions of a marker', () => {
  it.each(rows)(
    'TC-2: %s of a locked marker that is %s %s the work',
    (operation, before, effect, after, afterRefusal) => {
      expect(locked(operation, before)).toEqual({ effect, after })
      expect(locked(operation, before, refuse('no'))).toEqual({ effect, after: afterRefusal })
    },
  )

  it.each([
    ['new', 1],
    ['refused', 1],
    ['applied', 0],
    ['undone', 0],
  ] as const)('an undo of a marker that is %s calls ifNotApplied %i times', (before, expected) => {
    let calls = 0
    expect(locked('undo', before, undefined, () => void calls++).after).toBe('undone')
    expect(calls).toBe(expected)
  })

  it(
    'TC-2: batches follow the same table, and read the marker only after their writes have failed',
    withNode(async ({ node }) => {
      const migrations = [`${markerTable} CREATE TABLE work (id TEXT)`]
      const database = await sqliteDatabase(node, { path: '/markers.db', migrations })
      const query = async (sql: string, ...parameters: string[]) =>
        (await database.run({ statements: [{ sql, parameters }] })).results[0]?.rows ?? []
      async function batched(operation: Operation, before: MarkerState, changes: number) {
        const id = `${operation}/${before}/${changes}`
        if (before !== 'new')
          await query("INSERT INTO holdfast_effects VALUES ('s', ?1, ?2, 'null', 0)", id, before)
        let batches = 0
        const counted: SqlDatabase = {
          ...database,
          run(batch) {
            batches += 1
            return database.run(batch)
          },
        }
        const statements = [
          { sql: 'INSERT INTO work VALUES (?1)', parameters: [id], expect: changes },
        ]
        const request = { operation, statements }
        const error = await runBatchTransition(counted, { scope: 's', id }, request).then(
          () => undefined,
          (thrown: unknown) => thrown,
        )
        if (error) expect(error).toMatchObject({ details: { id, state: before } })
        const hasRun = (await query('SELECT 1 FROM work WHERE id = ?1', id)).length > 0
        const [marker] = await query('SELECT state FROM holdfast_effects WHERE id = ?1', id)
        const effect = error ? 'rejects' : hasRun ? 'runs' : 'skips'
        return { effect, after: marker?.state ?? 'new', batches }
      }
      for (const row of rows) {
        const [operation, before] = row
        const { effect, after, batches } = await batched(operation, before, 1)
        const unmet = await batched(operation, before, 2)
        expect([operation, before, effect, after, unmet.after, batches]).toEqual(row)
      }
    }),
  )
})
