export type {
  BeginOptions,
  ByStatus,
  Debounce,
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
  UnreadableValues,
} from './core/contract.ts'
export type { Beginning } from './core/producer.ts'
export type {
  FoundJob,
  Job,
  JobAttempt,
  JobConsumeOptions,
  JobContext,
  JobHandler,
  JobLogLine,
  JobOptions,
  RunLater,
} from './job/contract.ts'
export { job } from './job/job.ts'
export type {
  FoundSchedule,
  ScheduleEntry,
  Schedules,
  SchedulesOptions,
  ScheduleTiming,
} from './schedules/contract.ts'
export { schedules } from './schedules/schedules.ts'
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
} from './workflow/contract.ts'
export type {
  Child,
  ChildHandle,
  ChildOptions,
  Cleanup,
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
} from './workflow/flow-contract.ts'
export { workflow } from './workflow/workflow.ts'
