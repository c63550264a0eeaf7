export { kafka } from './driver.ts'
export type { KafkaJs } from './kafkajs-client.ts'
export type { KafkaCredentials } from './platformatic-client.ts'
