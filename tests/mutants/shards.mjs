/** Bugs in shards and in the moving of their buckets. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'resharding',
  file: `src/sharding/${file}`,
  from,
  to,
  breaks,
})

export const shards = [
  mutant(
    'shard-takes-old-map',
    'database/fenced-transaction.ts',
    "state !== 'owned'",
    "state === 'frozen'",
    'a database takes writes for a bucket that has left',
  ),
  mutant(
    'shard-writes-while-frozen',
    'database/fenced-transaction.ts',
    "state === 'leaving'",
    "state === 'leaving' || state === 'frozen'",
    'a write after the last copy is lost',
  ),
  mutant(
    'shard-read-unconfirmed',
    'reads/read-shards.ts',
    'confirmed === true || (await confirmed)',
    'true',
    'a query reads where the rows no longer are',
  ),
  mutant(
    'shard-copies-counted',
    'query/scatter-gather.ts',
    'view.isMoving && route',
    'false && route',
    'a query finds a moving row in both databases',
  ),
  mutant(
    'mover-unfenced',
    'resharding/mover-fence.ts',
    'Number(rows[0]?.token) !== token',
    'false',
    'a late copy overwrites newer rows',
  ),
  mutant(
    'mover-ignores-thaw',
    'resharding/mover-fence.ts',
    'changed !== buckets.length',
    'false',
    'a bucket whose pause a writer has ended gets two owners',
  ),
]
