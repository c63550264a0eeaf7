export type { NatsConnection } from './client.ts'
export { type NatsOptions, nats } from './driver.ts'
