/**
 * Ends a query for the row with this unique key. While an open transaction keeps the old versions of a busy row, a lookup with `=`
 * reads them all. Equal keys are indexed in the order of their pages, so a backward scan usually meets the current version first.
 * The planner would drop the order after `=`.
 */
export const newestVersion = (column: string, value: string): string =>
  `${column} >= ${value} and ${column} <= ${value} order by ${column} desc limit 1`

/** Settings of a function whose queries must stop at the first row of an index, whatever the statistics say. */
export const inIndexOrder: string =
  'set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off set plan_cache_mode = force_generic_plan'
