/**
 * `holdfast/messaging` for TypeScript with the custom condition `holdfast-0.1`: the types of 0.1 replace those of the same name.
 */
// biome-ignore lint/performance/noReExportAll: only the declarations of this file are used
export * from '../../messaging/index.ts'
export type { ConsumeOptions } from '../restored/messaging/consumer.ts'
export type { Queue, QueueOptions, SendOptions } from '../restored/messaging/queue.ts'
