export {
  InvalidArgumentError,
  LimitExceededError,
  StoreBusyError,
  UnavailableError,
} from '../core/errors/application-errors.ts'
export {
  CapabilityMissingError,
  ClosedError,
  ConfigurationError,
  CorruptDataError,
  FormatTooNewError,
  LeaseLostError,
  OutcomeUnknownError,
} from '../core/errors/errors.ts'
export type { BackupEngine, BackupSource } from '../core/ports/data/backup-engine.ts'
export type {
  CacheAnswer,
  CacheCapabilities,
  CacheChanges,
  CacheClaim,
  CacheLimits,
  CachePolls,
  CacheStore,
  FillRight,
} from '../core/ports/data/cache-store.ts'
export type { CommitListener, CommitStream } from '../core/ports/data/commit-stream.ts'
export type { Encryption } from '../core/ports/data/encryption.ts'
export type {
  EntryStore,
  EntryWrite,
  KeyRange,
  VersionedEntry,
} from '../core/ports/data/entry-store.ts'
export type { ObjectStorage, ObjectStore } from '../core/ports/data/object-store.ts'
export type {
  ListedMessage,
  MessagePage,
  MessageQuery,
  MessageState,
  QueueAdmin,
} from '../core/ports/data/queue-admin.ts'
export {
  type ExamineContext,
  reportFindings,
  type ServerFinding,
} from '../core/ports/data/server-findings.ts'
export type {
  Branch,
  BranchDatabase,
  BranchId,
  BranchNotes,
  BranchOutcome,
  BranchStore,
  DatabaseStore,
  LastResource,
} from '../core/ports/database-store.ts'
export type {
  Driver,
  DriverContext,
  DriverStores,
  Port,
  PortDrivers,
  Stores,
} from '../core/ports/driver.ts'
export type { Announcement, JobAdmin, JobLease } from '../core/ports/jobs/job-admin.ts'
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
} from '../core/ports/jobs/job-exchange.ts'
export type {
  BucketWidthMs,
  HistoryBucket,
  HistoryCounts,
  HistoryRange,
} from '../core/ports/jobs/job-history.ts'
export type {
  CreationPage,
  CreationPosition,
  JobSearch,
  StoredJobFilter,
} from '../core/ports/jobs/job-search.ts'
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
} from '../core/ports/jobs/job-store.ts'
export type {
  JobState,
  JournalEntry,
  StoredJob,
  StoredStatus,
} from '../core/ports/jobs/stored-job.ts'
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
} from '../core/ports/lease-store.ts'
export { leaseDriftMargin } from '../core/ports/lease-store.ts'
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
  ReaderMark,
  ReadPage,
  ResumedReader,
  StoredEntry,
  StoredReader,
} from '../core/ports/log-store.ts'
export type {
  Events,
  HoldfastNode,
  Observed,
  Page,
  Part,
  Running,
  StopOptions,
  Waiting,
} from '../core/ports/node.ts'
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
} from '../core/ports/queue-store.ts'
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
} from '../core/ports/rate-store.ts'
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
} from '../core/ports/record-store.ts'
export type {
  Registry,
  RegistryCapabilities,
  RegistryEntry,
  RegistryNews,
  Session,
  SessionOptions,
} from '../core/ports/registry.ts'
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
} from '../core/ports/search/search-store.ts'
export type { SqlDatabase } from '../core/ports/sql-database.ts'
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
} from '../core/ports/transaction.ts'
export type {
  Schema,
  SchemaInput,
  SchemaIssue,
  SchemaOutput,
  SchemaResult,
  Versioned,
} from '../core/values/schema.ts'
export { parseForApplication as parseWith } from '../core/values/schema.ts'
