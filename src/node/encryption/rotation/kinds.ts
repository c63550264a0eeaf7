/**
 * Every kind of value that Holdfast encrypts, by the first part of its place, and what a key rotation does with it. A test
 * fails if a file encrypts and is not listed here, or if the encryption guide lacks a kind.
 */
export interface ValueKind {
  readonly about: string
  /** The files below `src` that encrypt it. */
  readonly writers: readonly string[]
  /**
   * `rewritten` and `counted`: `sources.ts` finds the values. `disposable`: losing them does no harm. `local`: they are in
   * the files of other processes. `own-secret`: the secrets of the node do not encrypt them.
   */
  readonly rotation: 'rewritten' | 'counted' | 'disposable' | 'local' | 'own-secret'
  /** Until when a value that is not rewritten needs its secret. */
  readonly until?: string
}

const messages = ['node/encryption/messages.ts']
const erasure = 'tools/erase/places/tables.ts'
const raft = {
  writers: [
    'features/coordination/consensus/member/replica.ts',
    'features/coordination/consensus/member/digest-file.ts',
  ],
  rotation: 'local',
  until: 'every member has replaced its older log entries and snapshots',
} as const
const replicas = {
  writers: ['features/peer-to-peer/keyspace/replica-file.ts'],
  rotation: 'local',
  until: 'every member has started with the new secret first',
} as const
const rewritten = (about: string, ...writers: string[]): ValueKind => ({
  about,
  writers,
  rotation: 'rewritten',
})

export const kinds: Readonly<Record<string, ValueKind>> = {
  record: rewritten('records', 'node/encryption/records.ts'),
  queue: {
    ...rewritten('messages and dead letters of queues', ...messages),
    until: 'they are consumed or discarded',
  },
  reason: {
    ...rewritten('reasons of dead letters', ...messages, 'features/messaging/outbox/dead-rows.ts'),
    until: 'the dead letters are redriven or discarded',
  },
  log: { ...rewritten('entries of topics', ...messages), until: "the topic's retainMs is over" },
  job: rewritten('values of jobs and workflows', 'features/jobs/core/values.ts'),
  event: rewritten('events of aggregates', 'features/events/event-sourcing/event-store.ts'),
  snapshot: rewritten('snapshots of aggregates', 'features/events/event-sourcing/snapshots.ts'),
  outbox: rewritten('messages of outboxes', 'features/messaging/outbox/outbox.ts'),
  answer: rewritten(
    'results of idempotency keys',
    'features/transactions/idempotency/response-table.ts',
    erasure,
  ),
  effect: rewritten(
    'results of participants',
    'features/transactions/participant/node-participant.ts',
    erasure,
  ),
  branch: rewritten(
    'results of two-phase commits',
    'features/transactions/two-phase-commit/last-resource.ts',
  ),
  'workflow-step': rewritten(
    'results of transactional workflow steps',
    'features/jobs/workflow/transactions/transaction-steps.ts',
    erasure,
  ),
  audit: {
    about: 'entries of audit logs',
    writers: ['features/events/audit-log/hash-chain.ts'],
    rotation: 'counted',
    until: 'the log is deleted, because a rewrite would break its hash chain and your checkpoints',
  },
  search: {
    about: 'documents of search indexes',
    writers: ['features/search/encrypted-shards.ts'],
    rotation: 'counted',
    until: 'you have raised the generation of each index, and the earlier one has been dropped',
  },
  cache: { about: 'cache entries', writers: ['node/encryption/cache.ts'], rotation: 'disposable' },
  peer: {
    about: 'messages between peers',
    writers: ['core/primitives/peers/envelope.ts'],
    rotation: 'disposable',
  },
  consensus: { about: 'consensus logs', ...raft },
  'state-machine': { about: 'state machines', ...raft },
  keyspace: { about: 'keyspaces', ...replicas },
  sessions: { about: 'replicated sessions', ...replicas },
  shuffle: {
    about: 'intermediate data of MapReduce',
    writers: ['features/batch/map-reduce/block-store.ts'],
    rotation: 'local',
    until: 'the jobs that began before the rotation have ended',
  },
  'branch-input': {
    about: 'inputs of branches on a sqliteDatabase',
    writers: ['features/transactions/branch/batches.ts'],
    rotation: 'local',
    until: 'the transactions that began before the rotation have ended',
  },
  backup: {
    about: 'backup archives',
    writers: ['features/recovery/backup/object-format.ts'],
    rotation: 'own-secret',
  },
  cookie: {
    about: 'session cookies',
    writers: ['features/stores/sessions/token-stores.ts'],
    rotation: 'own-secret',
  },
}

export const kindOf = (name: string): ValueKind | undefined =>
  Object.hasOwn(kinds, name) ? kinds[name] : undefined
