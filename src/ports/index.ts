export {
  InvalidArgumentError,
  LimitExceededError,
  StoreBusyError,
  UnavailableError,
} from '../errors/application-errors.ts'
export {
  CapabilityMissingError,
  ClosedError,
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
  LeaseLostError,
  OutcomeUnknownError,
} from '../errors.ts'
export type { BackupEngine, BackupSource } from './data/backup-engine.ts'
export type {
  CacheAnswer,
  CacheCapabilities,
  CacheChanges,
  CacheClaim,
  CacheLimits,
  CachePolls,
  CacheStore,
  FillRight,
} from './data/cache-store.ts'
export type { CommitListener, CommitStream } from './data/commit-stream.ts'
export type { Encryption } from './data/encryption.ts'
export type { EntryStore, EntryWrite, KeyRange, VersionedEntry } from './data/entry-store.ts'
export type { ObjectStorage, ObjectStore } from './data/object-store.ts'
export type {
  ListedMessage,
  MessagePage,
  MessageQuery,
  MessageState,
  QueueAdmin,
} from './data/queue-admin.ts'
export { type ExamineContext, reportFindings, type ServerFinding } from './data/server-findings.ts'
export type {
  Branch,
  BranchDatabase,
  BranchId,
  BranchNotes,
  BranchOutcome,
  BranchStore,
  DatabaseStore,
  LastResource,
} from './database-store.ts'
export type { Driver, DriverContext, DriverStores, Port, PortDrivers, Stores } from './driver.ts'
export type { Announcement, JobAdmin, JobLease } from './jobs/job-admin.ts'
export type {
  Exchange,
  ExchangeResult,
  JobMove,
  JobSuccessor,
  JobWrite,
  Survey,
  SurveyResult,
  Take,
  WriteResult,
} from './jobs/job-exchange.ts'
export type {
  BucketWidthMs,
  HistoryBucket,
  HistoryCounts,
  HistoryRange,
} from './jobs/job-history.ts'
export type {
  CreationPage,
  CreationPosition,
  JobSearch,
  StoredJobFilter,
} from './jobs/job-search.ts'
export type {
  AddResult,
  JobBatchStore,
  JobCounts,
  JobHint,
  JobKind,
  JobListing,
  JobName,
  JobPage,
  JobStore,
  NewJob,
} from './jobs/job-store.ts'
export type { JobState, JournalEntry, StoredJob, StoredStatus } from './jobs/stored-job.ts'
export type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInfo,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
  LeaseUse,
  PlaceInLine,
  Released,
} from './lease-store.ts'
export { leaseDriftMargin } from './lease-store.ts'
export type {
  GroupStats,
  JoinOptions,
  LogCapabilities,
  LogEntry,
  LogPage,
  LogShape,
  LogStore,
  Membership,
  Partition,
  Position,
  ReadPage,
  StoredEntry,
} from './log-store.ts'
export type {
  Events,
  HoldfastNode,
  Observed,
  Page,
  Part,
  Running,
  StopOptions,
  Waiting,
} from './node.ts'
export type {
  DeadLetter,
  Delivery,
  Inflow,
  Published,
  QueueCapabilities,
  QueueInspection,
  QueueMessage,
  QueueSettings,
  QueueStats,
  QueueStore,
  ReceiveOptions,
  Receiver,
  Settlement,
  Support,
} from './queue-store.ts'
export type {
  HitCount,
  HitPenalty,
  HitRequest,
  RateAnswer,
  RateAsk,
  RateCapabilities,
  RateChange,
  RateLeft,
  RateRule,
  RateStore,
} from './rate-store.ts'
export type {
  Addition,
  DuePage,
  DueRecord,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
  Taken,
  TakeOptions,
} from './record-store.ts'
export type {
  Registry,
  RegistryCapabilities,
  RegistryEntry,
  RegistryNews,
  Session,
  SessionOptions,
} from './registry.ts'
export type {
  Schema,
  SchemaInput,
  SchemaIssue,
  SchemaOutput,
  SchemaResult,
  Versioned,
} from './schema.ts'
export { parseForApplication as parseWith } from './schema.ts'
export type {
  FieldValue,
  IndexedDocument,
  Ranking,
  SearchCapabilities,
  SearchConditions,
  SearchShard,
  SearchStore,
  ShardAnswer,
  ShardChange,
  ShardDefinition,
  ShardHit,
  ShardQuery,
  ShardReplication,
  ShardStatistics,
  SortKey,
  StoredDocument,
  TextCondition,
} from './search/search-store.ts'
export type { SqlDatabase } from './sql-database.ts'
export type {
  AsyncTransaction,
  Joined,
  PartAnswer,
  PartStatement,
  PartTables,
  PartValue,
  SqlDialect,
  SqlTransaction,
  SyncTransaction,
  Transaction,
  TransactionPart,
} from './transaction.ts'
