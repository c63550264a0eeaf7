export { type ClientAddressOptions, clientAddress } from '../core/client-address.ts'
export type { RequestValues } from '../core/exchange.ts'
export type { RequestSession } from '../core/request-session.ts'
export type {
  AsyncRegistration,
  JobRegistration,
  QueueRegistration,
  SchedulesRegistration,
  WorkflowRegistration,
} from './features.ts'
export { OnJobChange, OnWorkerEvent } from './listeners.ts'
export {
  HoldfastModule,
  type HoldfastModuleAsyncOptions,
  type HoldfastModuleOptions,
} from './module.ts'
export {
  type JobProcessor,
  Processor,
  type ProcessorOptions,
  type ProvidedOptions,
  type QueueProcessor,
  WorkerHost,
  type WorkflowProcessor,
} from './processor.ts'
export { Deadline, Idempotent, Limited, RequestValue } from './route-decorators.ts'
export {
  getJobToken,
  getQueueToken,
  getSchedulesToken,
  getWorkflowToken,
  HOLDFAST_NODE,
  HOLDFAST_OPTIONS,
  InjectJob,
  InjectQueue,
  InjectSchedules,
  InjectWorkflow,
} from './tokens.ts'
export { Consume, RunOnce, type RunOnceOptions } from './worker-decorators.ts'
