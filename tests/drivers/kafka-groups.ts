/**
 * Fixture of the tests of Kafka's own consumer groups: the driver in that mode, and Kafka's group tool.
 */
import { execFile } from 'node:child_process'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { type KafkaOptions, kafka } from '../../src/drivers/kafka/index.ts'
import type { Driver } from '../../src/ports/driver.ts'
import { enginePath } from '../../src/testing/engines/available.ts'
import { kafkaJsAt } from './live-brokers.ts'

type DriverAt = (urls: readonly string[], options?: KafkaOptions) => Driver<'logs'>

export const kafkaGroupDrivers: Readonly<Record<'platformatic' | 'kafkajs', DriverAt>> = {
  platformatic: (urls, options) =>
    kafka(
      urls.map((url) => new URL(url).host),
      { groups: 'kafka', ...options },
    ),
  kafkajs(urls, { user, password = '', ...options } = {}) {
    const client = kafkaJsAt(urls, user === undefined ? undefined : { user, password })
    return kafka(client, { groups: 'kafka', ...options })
  },
}

/** @returns the arguments of `java` for a program of Kafka's. */
export const kafkaProgram = (name: string, url: string, args: readonly string[]): string[] => [
  ...['-Xmx128m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-XX:-UsePerfData'],
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
  ...['-cp', join(dirname(enginePath('kafka')), '*'), `org.apache.kafka.tools.${name}`],
  ...['--bootstrap-server', new URL(url).host, ...args],
]

/** Runs `kafka-consumer-groups`. @returns the words of each line. */
export async function groupTool(url: string, ...args: string[]): Promise<string[][]> {
  const program = kafkaProgram('consumer.group.ConsumerGroupCommand', url, args)
  const { stdout } = await promisify(execFile)('java', program)
  return stdout
    .trim()
    .split(/\n+/)
    .map((line) => line.trim().split(/\s+/))
}
