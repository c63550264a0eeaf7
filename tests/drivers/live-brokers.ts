/**
 * Fixture of the live tests of brokers: a driver beside records in SQLite, which all stores of a test file share.
 */
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ConnectionOptions, connect, type NatsConnection } from '@nats-io/transport-node'
import { Kafka, logLevel } from 'kafkajs'
import { afterAll, expect, onTestFinished } from 'vitest'
import { type KafkaOptions, kafka } from '../../src/api/drivers/kafka.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { topic } from '../../src/api/messaging.ts'
import { outcomeOf } from '../../src/core/errors/errors.ts'
import type { Driver, PortDrivers } from '../../src/core/ports/driver.ts'
import type { LogStore } from '../../src/core/ports/log-store.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { trustForMs } from '../../src/drivers/shared/logs/entry-marks.ts'
import { holdfast } from '../../src/node/index.ts'
import type { EngineServer } from '../../src/testing/engines/engine-server.ts'
import { until } from '../../src/testing/engines/until.ts'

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
    reauthenticationThreshold: 2_000, // it must be shorter than a login lasts
    ...(login && {
      sasl: { mechanism: 'scram-sha-512', username: login.user, password: login.password },
    }),
  })

export const kafkaDrivers: Readonly<
  Record<string, (urls: readonly string[], login?: Login, options?: KafkaOptions) => Driver<'logs'>>
> = {
  platformatic: (urls, login, options) => kafka(hostsOf(urls), { ...login, ...options }),
  kafkajs: (urls, login, options) => kafka(kafkaJsAt(urls, login), options),
}

/** Sends numbers in five lanes, each again until it is confirmed; `fault` strikes in the middle. Lane n sends n, n + 5, … */
export async function sendThrough(
  count: number,
  send: (number: number) => Promise<unknown>,
  fault: () => Promise<void>,
): Promise<void> {
  async function lane(first: number): Promise<void> {
    for (let number = first; number < count; number += 5) {
      if (number === count / 2) await fault()
      const refusal = (error: unknown) =>
        outcomeOf(error) === 'invalid' ? error : Promise.reject(error)
      expect(
        await until(`${number} is sent`, 90_000, () => send(number).then(() => 'sent', refusal)),
      ).toBe('sent')
    }
  }
  await Promise.all([0, 1, 2, 3, 4].map(lane))
}

/** Every confirmed message reaches a group through the fault, and first in the order of its key. */
export async function expectTopicThrough(
  node: HoldfastNode,
  name: string,
  fault: () => Promise<void>,
): Promise<void> {
  const events = topic<number>(node, name, { partitions: 3 })
  const got = new Set<number>()
  events.group('ledger').consume((number) => void got.add(number), { concurrency: 4, ttlMs: 4_000 })
  await node.start()
  await sendThrough(
    300,
    (number) => events.send(number, { id: `${number}`, key: `key-${number % 5}` }),
    fault,
  )
  await expect.poll(() => got.size, patience).toBe(300)
  const byKey = (one: number, other: number): number => (one % 5) - (other % 5)
  expect([...got].sort(byKey)).toEqual([...Array(300).keys()].sort(byKey))
}

/** The largest entries fit, also several in one turn and beside others. */
export async function expectLargeEntries(logs: LogStore, log: string): Promise<void> {
  await logs.declare(log, { partitions: 2 })
  const body = '€'.repeat(262_144)
  await Promise.all([...'abcdef'].map((id) => logs.append(log, { id, body })))
  async function idsAfter(partition: number, after: string): Promise<string[]> {
    const { entries, next } = await logs.read(log, partition, after, { limit: 10 })
    const ids = entries.filter((entry) => entry.body === body).map(({ id }) => id)
    return entries.length === 0 ? [] : [...ids, ...(await idsAfter(partition, next))]
  }
  const found = await Promise.all([0, 1].map((partition) => idsAfter(partition, 'oldest')))
  expect(found.flat().sort()).toEqual([...'abcdef'])
}

/** Copies the server's data. @returns a function that restarts the server on that copy. */
export async function backUp(server: EngineServer, folder: string): Promise<() => Promise<void>> {
  const copy = `${folder}-copy`
  onTestFinished(() => rmSync(copy, { recursive: true, force: true }))
  await server.pause()
  cpSync(folder, copy, { recursive: true })
  server.resume()
  return async () => {
    await server.kill()
    rmSync(folder, { recursive: true })
    cpSync(copy, folder, { recursive: true })
    // NATS is back within a tenth of a second, which no machine is after a power cut.
    await sleep(trustForMs)
    await server.restart()
  }
}

/**
 * The server loses two messages that running groups have handled, and new ones get their offsets.
 * @param nodes each uses the topic `restored-INDEX`.
 * @param folder the server's data.
 */
export async function expectRewindAfterRestore(
  nodes: readonly HoldfastNode[],
  server: EngineServer,
  folder: string,
): Promise<void> {
  const groups = nodes.map((node, index) => {
    const events = topic<string>(node, `restored-${index}`, { partitions: 1 })
    const got = new Set<string>()
    const ledger = events.group('ledger')
    ledger.consume((text) => void got.add(text), { concurrency: 1 })
    return { events, ledger, got }
  })
  async function sendAndAwait(...texts: string[]): Promise<void> {
    for (const { events } of groups)
      for (const id of texts)
        await until(`${id} is sent`, 90_000, () => events.send(id, { id }).then(() => true))
    for (const { got, ledger } of groups) {
      await expect.poll(() => [...got], patience).toEqual(expect.arrayContaining(texts))
      await expect.poll(() => ledger.stats(), patience).toMatchObject({ waiting: 0 })
    }
  }
  await Promise.all(nodes.map((node) => node.start()))
  await sendAndAwait('kept')
  const restore = await backUp(server, folder)
  await sendAndAwait('lost 1', 'lost 2')
  await restore()
  await sendAndAwait('new 1', 'new 2', 'new 3')
}
