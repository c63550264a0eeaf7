export type { NatsConnection } from './connection.ts'
export { nats } from './driver.ts'
export type { NatsExisting, NatsOptions } from './options.ts'
