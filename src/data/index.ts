export type { SchemaFinding } from '../sharding/check/finding.ts'
export type { ShardedTableOptions } from '../sharding/definition.ts'
export {
  byHash,
  byList,
  byPrefix,
  byRange,
  byRing,
  composite,
  type ShardPlacement,
} from '../sharding/map/placement.ts'
export type { ShardKey } from '../sharding/map/shard-key.ts'
export type { TableShardsOptions } from '../sharding/map/table-shards.ts'
export type {
  EachDatabase,
  ShardMigrationOptions,
  ShardMigrations,
} from '../sharding/migrate/types.ts'
export type { ShardPoolOptions } from '../sharding/pool/pool.ts'
export {
  type ReadWriteSplit,
  type ReadWriteSplitOptions,
  readWriteSplit,
  type SplitPoolOptions,
} from '../sharding/read-write-split/read-write-split.ts'
export type { Resharding, ReshardingInput } from '../sharding/resharding/resharding.ts'
export type {
  ExplainOptions,
  PlannedStatement,
  PlanStep,
  StatementPlan,
} from '../sharding/routing/explain/types.ts'
export {
  type ShardDatabase,
  type ShardedSelect,
  type ShardedTables,
  type Shards,
  type ShardsOptions,
  shards,
} from '../sharding/shards.ts'
export type { DataFinding } from '../sharding/verify/finding.ts'
export {
  type AuditEntry,
  type AuditLog,
  type AuditVerdict,
  auditLog,
} from './audit-log/audit-log.ts'
export { auditLogTables } from './audit-log/audit-table.ts'
export { type AfterRestoreOptions, afterRestore } from './backup/after-restore.ts'
export {
  type Backup,
  backup,
  type Restored,
  type RestoreOptions,
  type VerifyOptions,
} from './backup/backup.ts'
export type { RecoveryWindow, Verified } from './backup/open-backup.ts'
export type { BackupOptions } from './backup/options.ts'
export { type Cache, type CacheStats, cache } from './cache/cache.ts'
export type { CacheKey } from './cache/entries/keys.ts'
export { type Eviction, type EvictionOptions, lfu, lru } from './cache/eviction.ts'
export type { FollowedChanges } from './cache/invalidation/follow-option.ts'
export type { CacheSelection } from './cache/invalidation/selection.ts'
export type {
  CacheLoadAllOptions,
  CacheLoadOptions,
  CacheOptions,
  CacheSetOptions,
  SaveOptions,
} from './cache/options.ts'
export type { WarmOptions } from './cache/warm-up.ts'
export {
  type Aggregate,
  type AggregateOptions,
  aggregate,
  type Decided,
  type EventHistoryOptions,
} from './event-sourcing/aggregate.ts'
export type { CommandOptions } from './event-sourcing/commands.ts'
export type { AggregateEvent } from './event-sourcing/history.ts'
export { projection } from './event-sourcing/projection/projection.ts'
export type {
  CombinedProjectionOptions,
  ParkedKey,
  ParkOptions,
  Projection,
  ProjectionContext,
  ProjectionOptions,
} from './event-sourcing/projection/types.ts'
export type { PublishEventsOptions, PublishedEvent } from './event-sourcing/publisher.ts'
export type { Crdt, LwwMap, OrSet, PnCounter } from './gossip/crdts.ts'
export { lwwMap, orSet, pnCounter } from './gossip/crdts.ts'
export { type GossipedState, type GossipOptions, gossip } from './gossip/gossip.ts'
export { type Dht, type DhtOptions, dht } from './hash-table/dht.ts'
export {
  type Consistency,
  type Keyspace,
  type KeyspaceCallOptions,
  type KeyspaceOptions,
  keyspace,
} from './keyspace/keyspace.ts'
export type { Replication } from './replication/replicated-database.ts'
export { type ReplicationOptions, replication } from './replication/replication.ts'
export type { FieldKind, FieldOptions } from './search/fields.ts'
export type { FieldChoice, FieldRange, FindOptions, Found, Hit } from './search/find.ts'
export type { SearchIndexStatus } from './search/lifecycle/status.ts'
export type { SearchSource } from './search/lifecycle/table/source-option.ts'
export { searchEngines } from './search/search-engines.ts'
export { type SearchIndexOptions, searchIndex } from './search/search-index.ts'
export type { HighlightPart } from './search/text/highlights.ts'
export type { SearchLanguage } from './search/text/languages.ts'
export type {
  SearchDropOptions,
  SearchIndex,
  SearchReadyOptions,
  SearchWriteOptions,
} from './search/types.ts'
export { type ReplicatedOptions, replicated } from './sessions/replicated.ts'
export { central, type SessionStore } from './sessions/session-store.ts'
export {
  type Session,
  type SessionSummary,
  type Sessions,
  type SessionsOptions,
  sessions,
} from './sessions/sessions.ts'
export {
  type JwtOptions,
  jwt,
  type SealedCookieOptions,
  sealedCookie,
} from './sessions/token-stores.ts'
export { store } from './store/store.ts'
export type { Store, StoreListOptions, StoreOptions, StoreWriteOptions } from './store/types.ts'
export type { TableChange } from './table-changes/change-log.ts'
export type { TableChangesOptions } from './table-changes/options.ts'
export { type TableChanges, tableChanges } from './table-changes/table-changes.ts'
