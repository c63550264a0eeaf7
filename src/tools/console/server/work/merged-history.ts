/**
 * The history in the stores of several services. A store that services share counts once.
 */

import { type HistoryQuery, mergeHistories, type WorkHistory } from '../../work/history.ts'
import type { WorkKind } from '../../work/types.ts'
import { type Provider, queryAll, type StoreDirectory } from './store-directory.ts'

export async function readMergedHistory(
  { distinct, locate }: Pick<StoreDirectory, 'distinct' | 'locate'>,
  kind: WorkKind,
  query: HistoryQuery,
): Promise<WorkHistory[]> {
  const providers = query.name === undefined ? distinct(kind) : await locate(kind, query.name)
  const results = await queryAll(providers, async (provider) =>
    (await provider.work.history(kind, query)).map((history) => ({ lender: provider, history })),
  )
  const merged = new Map<string, WorkHistory>()
  for (const { lender, history } of results.flat()) {
    const owners: readonly Provider[] =
      results.length > 1 ? await locate(kind, history.name) : providers
    if (!owners.includes(lender)) continue
    const earlier = merged.get(history.name)
    merged.set(history.name, earlier ? mergeHistories(earlier, history) : history)
  }
  return [...merged.values()]
}
