/**
 * Broadcasts beside a resharding. Both databases cascade and run triggers for the rows that they have, but a row that the mover has
 * read and not yet written would miss that. So the mover writes each page under the broadcast lock, shared, and only if no such
 * broadcast has passed since it read the page.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { quoteNames } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import type { Change } from './recording/events.ts'
import { changesReferredValue, isSameName, type Reference, readReferences } from './references.ts'
import type { Rewrites } from './snapshot.ts'
import { type BroadcastState, readState, shareState } from './state.ts'

/** Which broadcasts can change sharded rows. */
export type BroadcastReach = 'none' | 'cascades' | 'all'

const triggerBodies = {
  postgres: (
    names: string,
  ) => `SELECT prosrc AS body FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
    WHERE NOT starts_with(proname, 'holdfast_') AND NOT tgisinternal
      AND tgrelid IN (SELECT to_regclass(quote_ident(name)) FROM unnest(ARRAY[${names}]) name)`,
  mysql: (names: string) => `SELECT action_statement AS body FROM information_schema.triggers
    WHERE event_object_schema = DATABASE() AND event_object_table IN (${names}) AND trigger_name NOT LIKE 'holdfast%'`,
  sqlite: (names: string) =>
    `SELECT sql AS body FROM sqlite_master WHERE type = 'trigger' AND tbl_name COLLATE NOCASE IN (${names})`,
}

export function* readReach(
  shard: Shard,
  broadcast: readonly string[],
  sharded: readonly string[],
): Steps<BroadcastReach> {
  if (broadcast.length === 0) return 'none'
  const rows = yield* query(triggerBodies[shard.dialect.name](quoteNames(broadcast)))
  const words = new Set(rows.flatMap(({ body }) => textOf(body).toLowerCase().split(/\W+/)))
  if (sharded.some((table) => words.has(table.toLowerCase()))) return 'all'
  const references = yield* readReferences(shard, broadcast)
  return references.some(({ onDelete, onUpdate }) => onDelete ?? onUpdate) ? 'cascades' : 'none'
}

/** An older release or a migration does not say whether its version has cascaded. */
const lastCascadeOf = ({ version, cascades }: BroadcastState): number =>
  cascades?.knownAt === version ? cascades.last : version

/**
 * Whether these changes cascade in a way that no foreign key would reveal in a row that missed it. A plain deletion leaves that row
 * without its parent, which the mover notices.
 */
export const hasHiddenCascade = (
  references: readonly Reference[],
  changes: readonly Change[],
  { rekeyed, refilled }: Rewrites,
): boolean =>
  references.some((reference) => {
    const isParent = (table: string): boolean => isSameName(table, reference.parent)
    if (reference.onDelete && refilled.some(isParent)) return true
    if (reference.onUpdate === undefined) return false
    return rekeyed.some(isParent) || changes.some((one) => changesReferredValue(reference, one))
  })

/** Returns the state that follows `previous`, with the version of the last such cascade. */
export function withCascades<State extends BroadcastState>(
  state: State,
  previous: BroadcastState,
  hasCascaded: boolean,
): State {
  const last = hasCascaded ? state.version : lastCascadeOf(previous)
  return { ...state, cascades: { last, knownAt: state.version } }
}

const markOf = (state: BroadcastState | undefined, reach: BroadcastReach): number | undefined =>
  state && (reach === 'all' ? state.version : lastCascadeOf(state))

/** Call it in the snapshot in which a page is read. */
export function* readBroadcastMark(shard: Shard, reach: BroadcastReach): Steps<number | undefined> {
  if (reach === 'none') return undefined
  return markOf(yield* readState(shard), reach)
}

/** Keeps broadcasts out of this database until the transaction ends. @throws {UnavailableError} */
export function* requireBroadcastMark(
  shard: Shard,
  reach: BroadcastReach,
  expected: number | undefined,
): Steps<void> {
  if (reach === 'none') return
  const state = yield* shareState(shard)
  if (markOf(state, reach) === expected) return
  throw new UnavailableError(
    `a broadcast may have changed sharded rows in "${shard.name}" while they were copied; the copy is repeated`,
  )
}
