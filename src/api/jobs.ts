export type { JobKind, JobName } from '../core/ports/jobs/job-store.ts'
export type { ScheduleBounds } from '../core/primitives/cron/bounds.ts'
export {
  type AllJobs,
  type AllJobsFilter,
  allJobs,
  type NamedJobSummary,
} from '../features/jobs/all-jobs.ts'
export type { BegunInTransaction } from '../features/jobs/core/begin-in.ts'
export type {
  HistoryOptions,
  HistoryPeriod,
  HistoryPoint,
} from '../features/jobs/core/history/types.ts'
export type { Beginning } from '../features/jobs/core/producer.ts'
export type {
  AttemptOptions,
  BeginOptions,
  Begun,
  ByStatus,
  Debounce,
  JobBeginOptions,
  JobChange,
  JobEnd,
  JobError,
  JobLimits,
  JobStats,
  JobStatus,
  JobSummary,
  JobTags,
  JobToBegin,
  JobUpdate,
  Listed,
  ListOptions,
  LiveWorker,
  PagedListOptions,
  PauseOptions,
  Unique,
  UnreadableValues,
  WatchAllOptions,
} from '../features/jobs/core/types.ts'
export type { JobWorker } from '../features/jobs/core/worker/worker.ts'
export { job } from '../features/jobs/job/job.ts'
export type {
  AttemptEvent,
  BackoffFunction,
  CancelOptions,
  FailedAttemptEvent,
  FoundJob,
  Job,
  JobAttempt,
  JobConsumeOptions,
  JobContext,
  JobEvents,
  JobHandler,
  JobLogLine,
  JobOptions,
  QuotaContext,
  RescheduleOptions,
  RunLater,
} from '../features/jobs/job/types.ts'
export { schedules } from '../features/jobs/schedules/schedules.ts'
export type {
  FoundSchedule,
  ScheduledJobOptions,
  ScheduleEntry,
  Schedules,
  SchedulesOptions,
  ScheduleTiming,
} from '../features/jobs/schedules/types.ts'
export type {
  Child,
  ChildHandle,
  ChildOptions,
  Cleanup,
  ContinueOptions,
  ExclusiveOptions,
  Flow,
  FlowCallOptions,
  Received,
  ReceivedRequest,
  ReceivedSignal,
  SignalWaitOptions,
  WaitForAnyOptions,
  WorkflowStepContext,
  WorkflowStepOptions,
  WorkflowTransactionOptions,
} from '../features/jobs/workflow/flow-types.ts'
export type {
  AskOptions,
  ExportedRun,
  FailedAttempt,
  ForkOptions,
  ParkCause,
  SignalOptions,
  SignalOrBeginOptions,
  StreamItem,
  StreamOptions,
  Workflow,
  WorkflowCall,
  WorkflowCallProgress,
  WorkflowOptions,
  WorkflowParked,
  WorkflowStatus,
  WorkflowSummary,
  WorkflowView,
} from '../features/jobs/workflow/types.ts'
export { workflow } from '../features/jobs/workflow/workflow.ts'
