/**
 * `holdfast/transactions` for TypeScript with the custom condition `holdfast-0.1`: the types of 0.1 replace those of the same name.
 */
// biome-ignore lint/performance/noReExportAll: only the declarations of this file are used
export * from '../../transactions/index.ts'
export type { Applied, Participant } from '../../transactions/participant/participant.ts'
export type { Idempotency, IdempotencyOptions, IdempotentAttempt } from '../features/idempotency.ts'
export type { StepContext } from '../restored/saga/definition.ts'
