/** Mutants of the transactional store: the isolation checker must find each. */
const mutant = (id, scenario, file, from, to, breaks) => ({ id, scenario, file, from, to, breaks })

const store = 'src/features/transactions/transactional-store'

export const concurrencyControl = [
  mutant(
    'read-takes-no-lock',
    'storeLocking',
    `${store}/two-phase-locking.ts`,
    "await locks.acquire(locker, key, 'shared')",
    '',
    'a read sees what is not committed',
  ),
  mutant(
    'rollback-skips-undo-log',
    'storeLocking',
    `${store}/two-phase-locking.ts`,
    'install(table, undo)',
    '',
    'writes of a transaction that was rolled back stay',
  ),
  mutant(
    'write-ignores-younger-read',
    'storeTimestamps',
    `${store}/timestamp-ordering.ts`,
    'requireInTime(readAt, key)',
    '',
    'an old transaction overwrites what a younger one has read',
  ),
  mutant(
    'commit-without-validation',
    'storeOptimistic',
    `${store}/optimistic.ts`,
    'if (writes.size > 0) validate()',
    '',
    'a transaction commits on what it read before another one wrote',
  ),
  mutant(
    'last-committer-wins',
    'storeSnapshots',
    `${store}/mvcc.ts`,
    'concurrent.some(({ undo }) => overlap(writes, undo))',
    'false',
    'two concurrent writers of one key both commit',
  ),
  mutant(
    'pivot-commits',
    'storeMvcc',
    `${store}/mvcc.ts`,
    '(isPivot || ',
    '(',
    'write skew passes for serializable',
  ),
  mutant(
    'read-only-anomaly',
    'storeMvcc',
    `${store}/mvcc.ts`,
    'missed.some((other) => other.readStale)',
    'false',
    'a cycle is closed after its pivot has committed',
  ),
  mutant(
    'store-answers-before-log',
    'storeOptimistic',
    `${store}/store-attempt.ts`,
    'await Promise.race([durable, left])',
    'void Promise.allSettled([durable, left])',
    'a commit returns before it is durable',
  ),
  mutant(
    'store-reads-old-memory',
    'storeOptimistic',
    `${store}/redo-log.ts`,
    'else await requireCurrent(context, head)',
    '',
    'a reader misses what another process has committed',
  ),
  mutant(
    'log-dropped-without-checkpoint',
    'storeOptimistic',
    `${store}/redo-log.ts`,
    'if (isFull) await checkpoint(context, head.log).catch(throwNotCommitted)',
    '',
    'the redo log drops values that are nowhere else',
  ),
]
