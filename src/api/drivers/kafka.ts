export { kafka } from '../../drivers/kafka/driver.ts'
export type { KafkaJs } from '../../drivers/kafka/kafkajs-client.ts'
export type {
  ExistingKafkaTopic,
  KafkaCredentials,
  KafkaOptions,
} from '../../drivers/kafka/options.ts'
