/** Bugs in the ranking and the replication of search. */
const mutant = (id, scenario, file, from, to, breaks) => ({
  id,
  scenario,
  file: `src/features/search/${file}`,
  from,
  to,
  breaks,
})

export const search = [
  mutant(
    'statistics-of-one-shard',
    'search',
    'query/ranking.ts',
    'shards.reduce(',
    'shards.slice(0, 1).reduce(',
    'the ranking depends on how documents are spread',
  ),
  mutant(
    'cursor-forgets-statistics',
    'search',
    'query/query-then-fetch.ts',
    'cursor?.ranking ?? computeRanking(totals)',
    'computeRanking(totals)',
    'pages overlap or leave gaps while others write',
  ),
  mutant(
    'clock-decides-last-write',
    'searchCopies',
    'lifecycle/versions.ts',
    'Math.max(lastVersion, stored)',
    'lastVersion + 0',
    'a confirmed write loses to an earlier one from a clock that is ahead',
  ),
  mutant(
    'empty-copy-answers',
    'searchCopies',
    'shard-replica.ts',
    'filledCount < sourcesMin',
    'filledCount < 0',
    'a copy that has lost its disk says that nothing matches',
  ),
]
