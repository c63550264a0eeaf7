export type { NatsConnection } from './client.ts'
export { nats } from './driver.ts'
export type { NatsExisting, NatsOptions } from './options.ts'
