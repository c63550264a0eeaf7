/**
 * Fixture of the tests of Kafka's own consumer groups: the driver in that mode, services that use it, and Kafka's group tool.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import type { Admin, ICustomPartitioner, Producer } from 'kafkajs'
import { afterAll, beforeAll, onTestFinished } from 'vitest'
import { type KafkaOptions, kafka } from '../../../src/api/drivers/kafka.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Topic, topic } from '../../../src/api/messaging.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { holdfast } from '../../../src/node/index.ts'
import { enginePath } from '../../../src/testing/engines/availability.ts'
import {
  type KafkaServer,
  type KafkaServerOptions,
  kafkaServer,
} from '../../../src/testing/engines/kafka/kafka-server.ts'
import { until } from '../../../src/testing/engines/until.ts'
import { kafkaJsAt } from '../live-brokers.ts'

type DriverAt = (urls: readonly string[], options?: KafkaOptions) => Driver<'logs'>

export const kafkaClients = ['platformatic', 'kafkajs'] as const
export type KafkaClientName = (typeof kafkaClients)[number]

export const kafkaGroupDrivers: Readonly<Record<KafkaClientName, DriverAt>> = {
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
  '-Xmx128m',
  '-XX:TieredStopAtLevel=1',
  '-XX:+UseSerialGC',
  '-XX:-UsePerfData',
  '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
  '-cp',
  join(dirname(enginePath('kafka')), '*'),
  `org.apache.kafka.tools.${name}`,
  '--bootstrap-server',
  new URL(url).host,
  ...args,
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

/** A node of the namespace `shop`, with a topic of four partitions. It stops with the test. */
export interface Service {
  readonly node: HoldfastNode
  readonly orders: Topic<number>
  /** Each with its error, if it has one. */
  readonly events: string[]
}

export interface GroupFixture {
  readonly server: KafkaServer
  /** Of a plain KafkaJS client with all permissions. */
  readonly admin: Admin
  readonly producer: Producer
  unique(): string
  /** With four partitions. Resolves when the broker serves them, so that a plain producer repeats nothing. */
  createTopic(topic: string, settings?: object): Promise<void>
  service(client: KafkaClientName, name: string, options?: KafkaOptions): Service
  /** Starts a service with the group `billing` in a process of its own. @param heard gets its lines. */
  process(request: ProcessRequest, heard: string[]): ChildProcess
}

export interface ProcessRequest {
  readonly client: KafkaClientName
  readonly name: string
  readonly workMs: number
  /** The folder of a release, which keeps its groups in records. */
  readonly release?: string
}

export const numbers = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index)
export const sorted = (values: Iterable<number>): number[] => [...values].sort((a, b) => a - b)

export async function sendAll({ orders }: Service, values: readonly number[]): Promise<void> {
  await Promise.all(values.map((value) => orders.send(value, { key: `key-${value}` })))
}

/** For a producer of KafkaJS. */
export const givenPartition: ICustomPartitioner =
  () =>
  ({ message }) =>
    message.partition ?? 0

const pathOf = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url))

/** One broker and one file of records for a suite. */
export function groupFixture(serverOptions: KafkaServerOptions = {}): GroupFixture {
  let folder = ''
  let names = 0
  const records = () => join(folder, 'records.db')
  const fixture = {
    unique: () => `orders-${process.pid}-${names++}`,
    async createTopic(topic, settings) {
      await fixture.admin.createTopics({ topics: [{ topic, numPartitions: 4, ...settings }] })
      await until('the topic is served', 30_000, () => fixture.admin.fetchTopicOffsets(topic))
    },
    service(client, name, options) {
      const events: string[] = []
      const event = (what: string, fields?: { error?: unknown }) =>
        void events.push(typeof fields?.error === 'string' ? `${what}: ${fields.error}` : what)
      const { url, secondUrl } = fixture.server
      const logs = kafkaGroupDrivers[client]([options?.user ? secondUrl : url], options)
      const otherwise = sqlite(records())
      const node = holdfast({ namespace: 'shop', logs, otherwise, observe: [{ event }] })
      onTestFinished(() => node.stop())
      return { node, events, orders: topic<number>(node, name, { partitions: 4 }) }
    },
    process({ release, ...request }, heard) {
      const where = { host: new URL(fixture.server.url).host, records: records() }
      const mode = release
        ? { build: release, options: { groups: 'records' } }
        : { build: pathOf('../../..'), options: { groups: 'kafka' } }
      const args = [
        pathOf('member.live-child.mjs'),
        JSON.stringify({ ...request, ...where, ...mode }),
      ]
      const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
      onTestFinished(() => void child.kill('SIGKILL'))
      createInterface({ input: child.stdout }).on('line', (line) => heard.push(line))
      return child
    },
  } as GroupFixture
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-groups-'))
    const server = await kafkaServer(serverOptions)
    const plain = kafkaJsAt([server.url])
    Object.assign(fixture, {
      server,
      admin: plain.admin(),
      producer: plain.producer({ createPartitioner: givenPartition }),
    })
    await Promise.all([fixture.admin.connect(), fixture.producer.connect()])
  })
  afterAll(async () => {
    await Promise.all([fixture.admin.disconnect(), fixture.producer.disconnect()])
    await fixture.server.stop()
    rmSync(folder, { recursive: true, force: true })
  })
  return fixture
}

/** Consumes with the group `billing`. @returns grows with what was handled. */
export async function consumed(
  { node, orders }: Service,
  start?: 'newest' | Date,
): Promise<number[]> {
  const got: number[] = []
  orders
    .group('billing', start && { start })
    .consume((value) => void got.push(value), { concurrency: 4 })
  await node.start()
  return got
}
