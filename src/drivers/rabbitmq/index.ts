export type { AmqpConnection, ConnectAmqp } from './client.ts'
export { rabbitmq } from './driver.ts'
export type { ExistingRabbitmqQueue, RabbitmqOptions } from './options.ts'
