/**
 * Fixture of the live tests of brokers: a driver beside records in SQLite, which all stores of a test file share.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type ConnectionOptions, connect, type NatsConnection } from '@nats-io/transport-node'
import { Kafka, logLevel } from 'kafkajs'
import { afterAll, onTestFinished } from 'vitest'
import { kafka } from '../../src/drivers/kafka/index.ts'
import { sqlite } from '../../src/drivers/sqlite/index.ts'
import { holdfast } from '../../src/node/index.ts'
import type { Driver, PortDrivers } from '../../src/ports/driver.ts'
import type { HoldfastNode } from '../../src/ports/node.ts'

export const patience = { timeout: 60_000, interval: 50 }

/** Ends with the test, after the nodes that were made later. */
export async function natsConnection(
  servers: string | string[],
  more: ConnectionOptions = {},
): Promise<NatsConnection> {
  const connection = await connect({
    servers,
    maxReconnectAttempts: -1,
    reconnectTimeWait: 50,
    reconnectJitter: 10,
    ...more,
  })
  onTestFinished(() => connection.close())
  return connection
}

/** @returns makes a node that ends with the test, and adds the names of its events to `events`. */
export function brokerNodes(
  namespace: string = `test-${Date.now()}`,
): (drivers: PortDrivers, events?: string[]) => HoldfastNode {
  let folder: string | undefined
  afterAll(() => {
    if (folder !== undefined) rmSync(folder, { recursive: true, force: true })
  })
  return (drivers, events = []) => {
    folder ??= mkdtempSync(join(tmpdir(), 'holdfast-brokers-'))
    const otherwise = sqlite(join(folder, 'records.db'))
    const observe = [{ event: (name: string) => void events.push(name) }]
    const node = holdfast({ namespace, otherwise, observe, ...drivers })
    onTestFinished(() => node.stop())
    return node
  }
}

interface Login {
  readonly user: string
  readonly password: string
}
const hostsOf = (urls: readonly string[]): string[] => urls.map((url) => new URL(url).host)

export const kafkaJsAt = (urls: readonly string[], login?: Login): Kafka =>
  new Kafka({
    brokers: hostsOf(urls),
    logLevel: logLevel.NOTHING,
    connectionTimeout: 5_000,
    ...(login && {
      sasl: { mechanism: 'scram-sha-512', username: login.user, password: login.password },
    }),
  })

export const kafkaDrivers: Readonly<
  Record<string, (urls: readonly string[], login?: Login) => Driver<'logs'>>
> = {
  platformatic: (urls, login) => kafka(hostsOf(urls), login),
  kafkajs: (urls, login) => kafka(kafkaJsAt(urls, login)),
}
