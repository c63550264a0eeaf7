/**
 * `holdfast/resilience` for TypeScript with the custom condition `holdfast-0.1`: the types of 0.1 replace those of the same name.
 */
// biome-ignore lint/performance/noReExportAll: only the declarations of this file are used
export * from '../../resilience/index.ts'
export type { Policy } from '../restored/resilience/policy.ts'
export type { RetryOptions } from '../restored/resilience/retry.ts'
