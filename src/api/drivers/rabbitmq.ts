export type { AmqpConnection, ConnectAmqp } from '../../drivers/rabbitmq/client.ts'
export { rabbitmq } from '../../drivers/rabbitmq/driver.ts'
export type { ExistingRabbitmqQueue, RabbitmqOptions } from '../../drivers/rabbitmq/options.ts'
