/** Bugs in shards and in the moving of their buckets. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'resharding',
  file: `src/features/sharding/${file}`,
  from,
  to,
  breaks,
})

const onPlans = (...fields) => ({ ...mutant(...fields), scenario: 'poolPlans' })
const onFaults = (...fields) => ({ ...mutant(...fields), scenario: 'poolFaults' })

const onPause = (...fields) => ({ ...mutant(...fields), scenario: 'reshardingPause' })

/** These need Postgres: see `live.mjs`. */
export const pauses = [
  onPause(
    'pause-copies-one-page-of-keys',
    'resharding/group-move.ts',
    'repeatThrottled(paused.throttle, () => copyChanges(paused))',
    'copyChanges(paused)',
    'the keys beyond the first page stay behind',
  ),
  onPause(
    'pause-copies-one-page-of-events',
    'resharding/rows/row-events.ts',
    'if (events.length < pageEventsMax) return true',
    'if (events.length <= pageEventsMax) return true',
    'the changes beyond the first page are lost',
  ),
]

/** So do these. */
export const poolCommits = [
  onFaults(
    'pool-commits-before-all-are-prepared',
    'pool/commit/commit.ts',
    'settleAll(this.#branches.map(prepare))',
    'Promise.any(this.#branches.map(prepare))',
    'one database commits although another could not prepare',
  ),
  onFaults(
    'pool-stores-no-decision',
    'pool/commit/commit.ts',
    'await decider.asOwner(write).catch((error) => this.#rollBack(error))',
    '',
    'a recovery rolls back the rest of a committed transaction',
  ),
  onFaults(
    'pool-commits-its-job-early',
    'pool/commit/commit.ts',
    'await settleAll(endings)',
    "await settleAll([...endings, last?.use(() => last.branch.finish('committed'))])",
    'a job is visible before the rows of its transaction',
  ),
  onFaults(
    'pool-recovery-presumes-commit',
    'pool/commit/branches.ts',
    "record = 'rolled-back'",
    "record = 'committed'",
    'a branch without a decision commits',
  ),
  onFaults(
    'pool-lost-commit-not-applied',
    'pool/commit/commit.ts',
    'throw unknownCommitError(decider.shard.name, error.cause ?? error)',
    'throw error',
    'a caller repeats a transaction that has committed',
  ),
  onFaults(
    'pool-late-database-lacks-savepoints',
    'pool/transaction.ts',
    'else await local.defer(`SAVEPOINT',
    'else if (at < 2) await local.defer(`SAVEPOINT',
    'a database that joins under two savepoints has only one',
  ),
]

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
  onPlans(
    'route-trusts-outer-join',
    'routing/analysis/analyze.ts',
    "join.type === 'inner' ? region : regionIn(region)",
    'region',
    'the ON of a left join hides unmatched rows of other keys',
  ),
  onPlans(
    'route-filters-below-limit',
    'routing/analysis/shape.ts',
    '!!(select.limit ?? select.offset) ||',
    '',
    'a key outside a subquery changes which rows its LIMIT keeps',
  ),
  onPlans(
    'route-drops-unknown-branch',
    'routing/values.ts',
    'known.length < each.length',
    'known.length === 0',
    'an OR loses the rows of a value that the database converts',
  ),
  onPlans(
    'merge-splits-group-of-nulls',
    'merge/partitions.ts',
    '(isKey || !origin.isNullable)',
    'true',
    'each database returns its own group of nulls',
  ),
]
