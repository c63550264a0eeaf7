/**
 * Finds the unexpired keys of a range that may be full of expired ones. It alternates between the index of keys and the index
 * of expiries with a growing budget, so it costs about as much as the cheaper of the two, and no request runs for long.
 */
import type { KeyRange } from '../../../core/ports/data/entry-store.ts'
import { unlimited } from '../connection/batched-reads.ts'

export interface KeyIndexes {
  readonly budgetMax: number
  /** The live keys among the first `budget` of the range, and the key after those. */
  byKey(
    range: KeyRange,
    budget: number,
  ): Promise<{ keys: readonly string[]; next: string | undefined }>
  /** The live keys of the range, or `undefined` if the index has more than `budget` unexpired records. */
  byExpiry(range: KeyRange, budget: number): Promise<readonly string[] | undefined>
}

export async function liveKeys(indexes: KeyIndexes, range: KeyRange): Promise<readonly string[]> {
  const found: string[] = []
  let { from, limit: budget } = range
  const rest = (): KeyRange => ({ from, before: range.before, limit: range.limit - found.length })
  for (;;) {
    const { keys, next } = await indexes.byKey(rest(), budget)
    found.push(...keys)
    if (found.length === range.limit || next === undefined) return found
    from = next
    if (budget === indexes.budgetMax) continue
    budget = Math.min(4 * budget, indexes.budgetMax)
    const others = await indexes.byExpiry(rest(), budget)
    if (others) return found.concat(others)
  }
}

export interface SqlEntryTable {
  /** The table, with any hint for each of its two indexes. */
  readonly byKey: string
  readonly byExpiry: string
  readonly key: string
  readonly expires: string
  readonly now: string
  /** A placeholder for a limit or an offset. */
  readonly count: string
  /** Placeholders are `?`. */
  query(
    text: string,
    values: readonly (string | number)[],
  ): Promise<readonly { readonly k?: unknown }[]>
}

export function sqlKeyIndexes(table: SqlEntryTable, space: string): KeyIndexes {
  const { key, expires, now, count } = table
  const select = async (text: string, ...values: (string | number)[]): Promise<string[]> =>
    (await table.query(`select ${key} as k from ${text}`, values)).map(({ k }) => String(k))
  const inRange = `where space = ? and ${key} >= ? and ${key} < ?`
  const unexpired = `${table.byExpiry} where ${expires} > ${now} order by ${expires}`
  const page = `order by ${key} limit ${count}`
  return {
    budgetMax: 64_000,
    async byKey({ from, before, limit }, budget) {
      const rows = `${table.byKey} ${inRange}`
      const [next] = await select(`${rows} ${page} offset ${count}`, space, from, before, 1, budget)
      // `coalesce` keeps the planner from choosing the other index.
      const live = `${rows} and coalesce(${expires} > ${now}, true) ${page}`
      return { keys: await select(live, space, from, next ?? before, limit), next }
    },
    async byExpiry({ from, before, limit }, budget) {
      if ((await select(`${unexpired} limit 1 offset ${count}`, budget)).length > 0)
        return undefined
      // The inner limit keeps the planner from merging the two queries.
      const live = `(select space, ${key} from ${unexpired} limit ${count}) as live ${inRange} ${page}`
      return select(live, unlimited, space, from, before, limit)
    },
  }
}
