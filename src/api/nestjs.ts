export { type ClientAddressOptions, clientAddress } from '../adapters/core/client-address.ts'
export type { RequestValues } from '../adapters/core/exchange.ts'
export type { RequestSession } from '../adapters/core/request-session.ts'
export type {
  AsyncRegistration,
  JobRegistration,
  QueueRegistration,
  SchedulesRegistration,
  WorkflowRegistration,
} from '../adapters/nestjs/features.ts'
export { OnJobChange, OnWorkerEvent } from '../adapters/nestjs/listeners.ts'
export {
  HoldfastModule,
  type HoldfastModuleAsyncOptions,
  type HoldfastModuleOptions,
} from '../adapters/nestjs/module.ts'
export {
  type JobProcessor,
  Processor,
  type ProcessorOptions,
  type ProvidedOptions,
  type QueueProcessor,
  WorkerHost,
  type WorkflowProcessor,
} from '../adapters/nestjs/processor.ts'
export {
  Cached,
  type CachedOptions,
  CacheEvict,
  type CacheEvictOptions,
  Guarded,
  type GuardedOptions,
  Locked,
  type LockedOptions,
} from '../adapters/nestjs/provider-decorators.ts'
export { Deadline, Idempotent, Limited, RequestValue } from '../adapters/nestjs/route-decorators.ts'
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
} from '../adapters/nestjs/tokens.ts'
export { Consume, RunOnce, type RunOnceOptions } from '../adapters/nestjs/worker-decorators.ts'
