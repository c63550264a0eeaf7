/**
 * The names of the schemas that join a user's database. They are kept apart from the catalogue, so that the command line's
 * help does not load every feature.
 */
export const joinedNames = [
  'fence',
  'outbox',
  'inbox',
  'transactional-message',
  'gapless-sequence',
  'idempotency',
  'audit-log',
  'shards',
  'event-store',
  'projection',
  'participant',
  'two-phase-commit',
  'workflow',
  'table-changes',
] as const

/** A group of tables that Holdfast writes in your own transactions. */
export type JoinedTables = (typeof joinedNames)[number]
