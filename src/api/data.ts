export { type Cache, type CacheStats, cache } from '../features/caches/cache.ts'
export type { CacheKey } from '../features/caches/entries/keys.ts'
export { type Eviction, type EvictionOptions, lfu, lru } from '../features/caches/eviction.ts'
export type { FollowedChanges } from '../features/caches/invalidation/follow-option.ts'
export type { CacheSelection } from '../features/caches/invalidation/selection.ts'
export type {
  CacheLoadAllOptions,
  CacheLoadOptions,
  CacheOptions,
  CacheSetOptions,
  SaveOptions,
} from '../features/caches/options.ts'
export type { WarmOptions } from '../features/caches/warm-up.ts'
export {
  type AuditEntry,
  type AuditLog,
  type AuditVerdict,
  auditLog,
} from '../features/events/audit-log/audit-log.ts'
export { auditLogTables } from '../features/events/audit-log/audit-table.ts'
export {
  type Aggregate,
  type AggregateOptions,
  aggregate,
  type Decided,
  type EventHistoryOptions,
} from '../features/events/event-sourcing/aggregate.ts'
export type { CommandOptions } from '../features/events/event-sourcing/commands.ts'
export type { AggregateEvent } from '../features/events/event-sourcing/history.ts'
export { projection } from '../features/events/event-sourcing/projection/projection.ts'
export type {
  CombinedProjectionOptions,
  ParkedKey,
  ParkOptions,
  Projection,
  ProjectionContext,
  ProjectionOptions,
} from '../features/events/event-sourcing/projection/types.ts'
export type {
  PublishEventsOptions,
  PublishedEvent,
} from '../features/events/event-sourcing/publisher.ts'
export type { Crdt, LwwMap, OrSet, PnCounter } from '../features/peer-to-peer/gossip/crdts.ts'
export { lwwMap, orSet, pnCounter } from '../features/peer-to-peer/gossip/crdts.ts'
export {
  type GossipedState,
  type GossipOptions,
  gossip,
} from '../features/peer-to-peer/gossip/gossip.ts'
export { type Dht, type DhtOptions, dht } from '../features/peer-to-peer/hash-table/dht.ts'
export {
  type Consistency,
  type Keyspace,
  type KeyspaceCallOptions,
  type KeyspaceOptions,
  keyspace,
} from '../features/peer-to-peer/keyspace/keyspace.ts'
export {
  type AfterRestoreOptions,
  afterRestore,
} from '../features/recovery/backup/after-restore.ts'
export {
  type Backup,
  backup,
  type Restored,
  type RestoreOptions,
  type VerifyOptions,
} from '../features/recovery/backup/backup.ts'
export type { RecoveryWindow, Verified } from '../features/recovery/backup/open-backup.ts'
export type { BackupOptions } from '../features/recovery/backup/options.ts'
export type { Replication } from '../features/recovery/replication/replicated-database.ts'
export {
  type ReplicationOptions,
  replication,
} from '../features/recovery/replication/replication.ts'
export type { FieldKind, FieldOptions } from '../features/search/fields.ts'
export type { FieldChoice, FieldRange, FindOptions, Found, Hit } from '../features/search/find.ts'
export type { SearchIndexStatus } from '../features/search/lifecycle/status.ts'
export type { SearchSource } from '../features/search/lifecycle/table/source-option.ts'
export { searchEngines } from '../features/search/search-engines.ts'
export { type SearchIndexOptions, searchIndex } from '../features/search/search-index.ts'
export type { HighlightPart } from '../features/search/text/highlights.ts'
export type { SearchLanguage } from '../features/search/text/languages.ts'
export type {
  SearchDropOptions,
  SearchIndex,
  SearchReadyOptions,
  SearchWriteOptions,
} from '../features/search/types.ts'
export type { SchemaFinding } from '../features/sharding/check/finding.ts'
export type { ShardedTableOptions } from '../features/sharding/definition.ts'
export {
  byHash,
  byList,
  byPrefix,
  byRange,
  byRing,
  composite,
  type ShardPlacement,
} from '../features/sharding/map/placement.ts'
export type { ShardKey } from '../features/sharding/map/shard-key.ts'
export type { TableShardsOptions } from '../features/sharding/map/table-shards.ts'
export type {
  EachDatabase,
  ShardMigrationOptions,
  ShardMigrations,
} from '../features/sharding/migrate/types.ts'
export type { ShardPoolOptions } from '../features/sharding/pool/pool.ts'
export {
  type ReadWriteSplit,
  type ReadWriteSplitOptions,
  readWriteSplit,
  type SplitPoolOptions,
} from '../features/sharding/read-write-split/read-write-split.ts'
export type { Resharding, ReshardingInput } from '../features/sharding/resharding/resharding.ts'
export type {
  ExplainOptions,
  PlannedStatement,
  PlanStep,
  StatementPlan,
} from '../features/sharding/routing/explain/types.ts'
export {
  type ShardDatabase,
  type ShardedSelect,
  type ShardedTables,
  type Shards,
  type ShardsOptions,
  shards,
} from '../features/sharding/shards.ts'
export type { DataFinding } from '../features/sharding/verify/finding.ts'
export { type ReplicatedOptions, replicated } from '../features/stores/sessions/replicated.ts'
export { central, type SessionStore } from '../features/stores/sessions/session-store.ts'
export {
  type Session,
  type SessionSummary,
  type Sessions,
  type SessionsOptions,
  sessions,
} from '../features/stores/sessions/sessions.ts'
export {
  type JwtOptions,
  jwt,
  type SealedCookieOptions,
  sealedCookie,
} from '../features/stores/sessions/token-stores.ts'
export { store } from '../features/stores/store/store.ts'
export type {
  Store,
  StoreListOptions,
  StoreOptions,
  StoreWriteOptions,
} from '../features/stores/store/types.ts'
export type { TableChange } from '../features/table-changes/change-log.ts'
export type { TableChangesOptions } from '../features/table-changes/options.ts'
export { type TableChanges, tableChanges } from '../features/table-changes/table-changes.ts'
