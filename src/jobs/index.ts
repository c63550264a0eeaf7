export type { JobKind, JobName } from '../ports/jobs/job-store.ts'
export type { ScheduleBounds } from '../primitives/cron/bounds.ts'
export { type AllJobs, type AllJobsFilter, allJobs, type NamedJobSummary } from './all-jobs.ts'
export type { BegunInTransaction } from './core/begin-in.ts'
export type { HistoryOptions, HistoryPeriod, HistoryPoint } from './core/history/types.ts'
export type { Beginning } from './core/producer.ts'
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
} from './core/types.ts'
export type { JobWorker } from './core/worker/worker.ts'
export { job } from './job/job.ts'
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
  RescheduleOptions,
  RunLater,
} from './job/types.ts'
export { schedules } from './schedules/schedules.ts'
export type {
  FoundSchedule,
  ScheduledJobOptions,
  ScheduleEntry,
  Schedules,
  SchedulesOptions,
  ScheduleTiming,
} from './schedules/types.ts'
export type {
  Child,
  ChildHandle,
  ChildOptions,
  Cleanup,
  ContinueOptions,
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
} from './workflow/flow-types.ts'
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
} from './workflow/types.ts'
export { workflow } from './workflow/workflow.ts'
