/**
 * Fixture of the NATS tests: another program that uses only the makers' client, and nodes whose warnings are kept.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type JetStreamClient, type JetStreamManager, jetstreamManager } from '@nats-io/jetstream'
import { type ConnectionOptions, headers, type NatsConnection } from '@nats-io/transport-node'
import { onTestFinished } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { type EngineServer, natsServer } from '../../src/api/testing/engines.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { holdfast } from '../../src/node/index.ts'
import { natsConnection } from './live-brokers.ts'

export interface OtherProgram {
  readonly connection: NatsConnection
  readonly js: JetStreamClient
  readonly api: JetStreamManager
  publish(
    subject: string,
    data: string | Uint8Array,
    pairs?: readonly (readonly string[])[],
  ): Promise<unknown>
  count(stream: string): Promise<number>
}

export async function startedNats(settings?: object): Promise<EngineServer> {
  const server = await natsServer(settings)
  onTestFinished(() => server.stop())
  return server
}

export async function otherProgram(url: string, login?: ConnectionOptions): Promise<OtherProgram> {
  const connection = await natsConnection(url, login)
  // The two packages have different versions of their common types.
  const api = await jetstreamManager(connection as never)
  const js = api.jetstream()
  return {
    connection,
    js,
    api,
    publish(subject, data, pairs = []) {
      const all = headers()
      for (const [name = '', value = ''] of pairs) all.append(name, value)
      return js.publish(subject, data, { headers: all })
    },
    count: async (stream) => (await api.streams.info(stream)).state.messages,
  }
}

export interface WatchedNode {
  readonly node: HoldfastNode
  /** Each event as its name and its fields. */
  events(): string
}

/** @returns makes nodes of the namespace `shop` that share their records and end with the test. */
export function shopNodes(): (driver: Driver<'queues' | 'logs'>) => WatchedNode {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-nats-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  return (driver) => {
    const lines: string[] = []
    const node = holdfast({
      namespace: 'shop',
      queues: driver,
      logs: driver,
      otherwise: sqlite(join(folder, 'records.db')),
      observe: [
        {
          event: (name, fields) =>
            void lines.push(`${name} ${Object.values(fields ?? {}).join(' ')}`),
        },
      ],
    })
    onTestFinished(() => node.stop())
    return { node, events: () => lines.join('\n') }
  }
}

export async function listed<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = []
  for await (const item of items) all.push(item)
  return all
}
