export { kafka } from './driver.ts'
export type { KafkaJs } from './kafkajs-client.ts'
export type { ExistingKafkaTopic, KafkaCredentials, KafkaOptions } from './options.ts'
