export type { NatsConnection } from '../../drivers/nats/connection.ts'
export { nats } from '../../drivers/nats/driver.ts'
export type { NatsExisting, NatsOptions } from '../../drivers/nats/options.ts'
