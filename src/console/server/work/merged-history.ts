/**
 * The history in the stores of several services. A store that services share counts once.
 */
import type { WorkKind } from '../../work/contract.ts'
import { addedHistory, type HistoryQuery, type WorkHistory } from '../../work/history.ts'
import { askAll, type Holders, type Lender } from './holders.ts'

export async function mergedHistory(
  { distinct, of }: Pick<Holders, 'distinct' | 'of'>,
  kind: WorkKind,
  query: HistoryQuery,
): Promise<WorkHistory[]> {
  const lenders = query.name === undefined ? distinct(kind) : await of(kind, query.name)
  const answers = await askAll(lenders, async (lender) =>
    (await lender.work.history(kind, query)).map((history) => ({ lender, history })),
  )
  const merged = new Map<string, WorkHistory>()
  for (const { lender, history } of answers.flat()) {
    const holding: readonly Lender[] = answers.length > 1 ? await of(kind, history.name) : lenders
    if (!holding.includes(lender)) continue
    const earlier = merged.get(history.name)
    merged.set(history.name, earlier ? addedHistory(earlier, history) : history)
  }
  return [...merged.values()]
}
