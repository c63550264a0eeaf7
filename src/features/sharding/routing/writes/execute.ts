/**
 * Follows the route of a write or locking read.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { SqlResult } from '../../sql/pool/types.ts'
import { type RoutedCall, runWithoutRows } from '../call.ts'
import { findKeys, requireDistinctIds } from './find-keys.ts'
import { executeSplitInsert, routePlacedRows } from './insert.ts'
import { insertSelected } from './insert-selected.ts'
import { executeSplitLock, routeLockOfKeys } from './locking.ts'
import { checkNewRows, computeRows } from './new-rows.ts'
import type { Check, FencedRoute } from './routes.ts'
import { requireLocalConflicts } from './unique/conflicts.ts'
import { requireUniqueInsert } from './unique/insert.ts'
import { redirectUpsert } from './unique/redirected-upsert.ts'
import { requireUniqueUpdate } from './unique/update.ts'
import { executeSplitChange, routeChangeOfKeys } from './update.ts'

export async function executeFenced(call: RoutedCall, route: FencedRoute): Promise<SqlResult> {
  if (!('checks' in route)) {
    if (route.kind === 'select rows') return insertSelected(call, route.insert)
    return executeFenced(call, await completeRoute(call, route))
  }
  for (const check of route.checks) {
    try {
      await runCheck(call, check)
    } catch (error) {
      const mayRedirect = check.kind === 'conflicts' && check.insert === call.plan.statement.tree
      const isRefused = error instanceof InvalidArgumentError && call.plan.targets.size === 1
      const result =
        mayRedirect && isRefused && (await redirectUpsert(call, check.insert, check.placed.rows))
      if (result) return result
      throw error
    }
  }
  if (route.kind === 'split insert') return executeSplitInsert(call, route)
  if (route.kind === 'split change') return executeSplitChange(call, route)
  if (route.kind === 'split lock') return executeSplitLock(call, route)
  const [key] = route.keys
  return key ? call.access.writeOne(key, route.request) : runWithoutRows(call.access, route.request)
}

/** Finds or computes the keys that the route lacks. */
export async function completeRoute(call: RoutedCall, route: FencedRoute): Promise<FencedRoute> {
  if (route.kind === 'compute keys')
    return routePlacedRows(call, route.insert, await computeRows(call, route.insert))
  if (route.kind !== 'find keys') return route
  const { tree, leader } = route
  const { keys, isSafeMode } = await findKeys(call, route)
  if (tree.kind === 'select') return routeLockOfKeys(call, tree, leader, keys)
  return routeChangeOfKeys(call, tree, keys, isSafeMode ? 'hidden' : 'added')
}

export function runCheck(call: RoutedCall, check: Check): Promise<void> {
  switch (check.kind) {
    case 'new rows':
      return checkNewRows(call, check.insert, check.placed.places)
    case 'conflicts':
      return requireLocalConflicts(call, check.insert, check.placed.rows)
    case 'unique insert':
      return requireUniqueInsert(call, check.insert, check.placed.rows)
    case 'unique update':
      return requireUniqueUpdate(call, check.tree, check.naming)
    case 'distinct ids':
      return requireDistinctIds(call, check.tree, check.use, check.naming)
  }
}
