/**
 * A RabbitMQ of either version with users and policies, nodes whose failures are kept, and amqplib as the other program.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type ChannelModel, type ConfirmChannel, connect, type GetMessage } from 'amqplib'
import { afterAll, beforeAll, describe, expect, onTestFinished } from 'vitest'
import { type RabbitmqOptions, rabbitmq } from '../../../src/api/drivers/rabbitmq.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import type { DeadLetter, Queue } from '../../../src/api/messaging.ts'
import {
  engineSuiteWith,
  type RabbitmqServer,
  rabbitmqServer,
} from '../../../src/api/testing/engines.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { holdfast } from '../../../src/node/index.ts'

export const patience = { timeout: 60_000, interval: 50 }
export const quickly = { baseMs: 70, capMs: 70 }
export const quorum = { 'x-queue-type': 'quorum' }

export interface Permissions {
  readonly configure: string
  readonly write: string
  readonly read: string
}

export interface SetUp {
  /** The password of each is its name. */
  readonly users?: Readonly<Record<string, Permissions>>
  /** By pattern. */
  readonly policies?: Readonly<Record<string, object>>
  readonly settings?: Readonly<Record<string, string>>
}

export interface Rabbit {
  readonly isVersion4: boolean
  server(): RabbitmqServer
  /** The channel of another program. */
  plain(): ConfirmChannel
  urlOf(user: string): string
  /** `failures` has the text of each `backgroundFailed`. */
  open(options?: RabbitmqOptions, url?: string): { node: HoldfastNode; failures: string[] }
  /** Waits for a message, and removes it. */
  take(queue: string): Promise<GetMessage>
  count(queue: string): Promise<number>
}

function definitionsOf({ users, policies = {} }: SetUp): object {
  const all = Object.entries({ guest: { configure: '.*', write: '.*', read: '.*' }, ...users })
  return {
    vhosts: [{ name: '/' }],
    users: all.map(([name]) => ({ name, password: name, tags: '' })),
    permissions: all.map(([user, patterns]) => ({ user, vhost: '/', ...patterns })),
    policies: Object.entries(policies).map(([pattern, definition], index) => {
      return {
        vhost: '/',
        name: `policy-${index}`,
        pattern,
        definition,
        'apply-to': 'queues',
        priority: 0,
      }
    }),
  }
}

const recordsFolder = mkdtempSync(join(tmpdir(), 'holdfast-records-'))
const records = sqlite(join(recordsFolder, 'records.db'))
afterAll(() => rmSync(recordsFolder, { recursive: true, force: true }))

export function onBothVersions(title: string, setUp: SetUp, body: (rabbit: Rabbit) => void): void {
  for (const engine of ['rabbitmq', 'rabbitmq4'] as const) {
    engineSuiteWith(describe, { controlled: true })(engine, `${title} (${engine})`, () => {
      let server: RabbitmqServer
      let connection: ChannelModel
      let channel: ConfirmChannel
      beforeAll(async () => {
        const folder = mkdtempSync(join(tmpdir(), 'holdfast-rabbitmq-'))
        const file = join(folder, 'definitions.json')
        writeFileSync(file, JSON.stringify(definitionsOf(setUp)))
        server = await rabbitmqServer({
          engine,
          settings: { load_definitions: file, ...setUp.settings },
        })
        rmSync(folder, { recursive: true })
        connection = await connect(server.url)
        channel = await connection.createConfirmChannel()
      }, 240_000)
      afterAll(async () => {
        await connection.close()
        await server.stop()
      })
      body({
        isVersion4: engine === 'rabbitmq4',
        server: () => server,
        plain: () => channel,
        urlOf: (user) => `amqp://${user}:${user}@127.0.0.1:${server.port}`,
        open: (options, url = server.url) => observedNode(url, options),
        async take(queue) {
          let found: GetMessage | false = false
          await expect
            .poll(async () => (found ||= await channel.get(queue, { noAck: true })), patience)
            .toBeTruthy()
          return found as unknown as GetMessage
        },
        count: async (queue) => (await channel.checkQueue(queue)).messageCount,
      })
    })
  }
}

function observedNode(url: string, options: RabbitmqOptions | undefined) {
  const failures: string[] = []
  const event = (name: string, fields?: Readonly<Record<string, unknown>>): void => {
    if (name === 'backgroundFailed') failures.push(`${fields?.task}: ${fields?.error}`)
  }
  const node = holdfast({
    namespace: 'shop',
    queues: rabbitmq(url, options),
    records,
    observe: [{ event }],
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  return { node, failures }
}

export async function lettersOf(queue: Pick<Queue<unknown>, 'deadLetters'>): Promise<DeadLetter[]> {
  const letters: DeadLetter[] = []
  for await (const letter of queue.deadLetters()) letters.push(letter)
  return letters
}

export const untilDead = (queue: Pick<Queue<unknown>, 'stats'>, count: number): Promise<void> =>
  expect.poll(async () => (await queue.stats()).dead, patience).toBe(count)

export const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value))
