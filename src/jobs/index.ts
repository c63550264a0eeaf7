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
  FailedAttempt,
  ParkCause,
  SignalOptions,
  SignalOrBeginOptions,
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
  ChildOptions,
  Flow,
  FlowCallOptions,
  SignalWaitOptions,
  WorkflowStepContext,
  WorkflowStepOptions,
  WorkflowTransactionOptions,
} from './workflow/flow-contract.ts'
export { workflow } from './workflow/workflow.ts'
