/**
 * Opens a namespace on Redis. It detects whether the server is part of a cluster, checks the servers, and decides which key
 * prefix applies.
 */

import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError } from '../../../errors.ts'
import {
  type ExamineContext,
  reportFindings,
  type ServerFinding,
} from '../../../ports/data/server-findings.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import { type MigrationTarget, runMigrations } from '../../../runtime/migrations/migrator.ts'
import { namespaceOfScope } from '../../shared/connection/namespaces.ts'
import {
  type RedisClient,
  type RedisConnection,
  type RedisConnectionOptions,
  redisConnection,
} from '../client.ts'
import { type ClusterEntry, isClusterClient, type RedisClusterClient } from '../cluster/clients.ts'
import { clusterConnection } from '../cluster/connection.ts'
import { hashTagOf } from '../cluster/slots.ts'
import { redisTarget } from '../server/migrations.ts'
import {
  readFacts,
  type ServerFacts,
  type ServerUse,
  serverFault,
  serverFindings,
} from '../server/preflight.ts'
import { rightsFindings } from '../server/rights.ts'
import { healthCheck } from './health-check.ts'
import {
  markKeys,
  markNamespace,
  moveMarkKey,
  placementFindings,
  placementOf,
  storedFormatFault,
  withKeyPrefix,
} from './marks.ts'
import { literal, withPrefixMove } from './prefix-move.ts'
import { type StoredSettings, storedSettings } from './settings.ts'

export interface RedisTarget {
  readonly client: RedisClient | RedisClusterClient
  readonly keyPrefix: string
}

export interface OpenNamespace {
  /** A connection that adds the effective key prefix. */
  readonly connection: RedisConnection
  readonly settings: StoredSettings
  /** Whether new topics and record spaces are sharded across slots. */
  readonly spreads: boolean
  readonly migrations: MigrationTarget
  readonly moveMark: string | undefined
  close(): void
}

interface Primary {
  readonly server: RedisConnection
  readonly facts: ServerFacts
}

/**
 * Connects and runs `work`, and closes the connection if that fails. A URL or a single-server client may point to any server
 * of a cluster.
 */
export async function withServers<Result>(
  client: RedisTarget['client'],
  options: RedisConnectionOptions,
  work: (connection: RedisConnection, primaries: readonly Primary[]) => Promise<Result>,
): Promise<Result> {
  let connection = isClusterClient(client)
    ? clusterConnection(client, options)
    : redisConnection(client, options)
  const read = async (): Promise<readonly Primary[]> => {
    const servers = await connection.primaries()
    return Promise.all(servers.map(async (server) => ({ server, facts: await readFacts(server) })))
  }
  try {
    let primaries = await read()
    if (!connection.isCluster && primaries[0]?.facts.get('cluster_enabled') === '1') {
      connection.close()
      connection = clusterConnection(client as ClusterEntry, options)
      primaries = await read()
    }
    return await work(connection, primaries)
  } catch (error) {
    connection.close()
    throw error
  }
}

async function findingsOf(
  primaries: readonly Primary[],
  use: ServerUse,
  namespace: string,
  keyPrefix: string,
): Promise<readonly ServerFinding[]> {
  const all = primaries.map(async ({ server, facts }) => {
    const rights = await rightsFindings(server, namespace, keyPrefix)
    const findings = [...serverFindings(facts, use), ...rights]
    const { address } = server
    return address === undefined ? findings : findings.map((one) => ({ ...one, server: address }))
  })
  return (await Promise.all(all)).flat()
}

/** Redis hashes the text in the first braces of a key, or the whole key if they are empty. */
function slotFindings(namespace: string, keyPrefix: string): readonly ServerFinding[] {
  if (hashTagOf(`${keyPrefix}{${namespace}:queue:}`) === undefined) {
    throw new ConfigurationError(
      `the keyPrefix "${keyPrefix}" and the namespace "${namespace}" give keys an empty hash tag; expected no "{}" in the ` +
        'prefix, and a namespace that does not begin with "}", on a Redis Cluster',
    )
  }
  if (hashTagOf(`${keyPrefix}{${namespace}`) === undefined) return []
  const [setting, value] = keyPrefix.includes('{')
    ? ['keyPrefix', keyPrefix]
    : ['namespace', namespace]
  const breaks = 'its braces put all keys into one slot, so one primary does all the work'
  const change = 'use one without braces'
  return [{ setting, found: JSON.stringify(value), severity: 'warning', breaks, change }]
}

/** Checks the servers, and migrates the namespace unless no port is requested. */
export function openNamespace(
  { client, keyPrefix }: RedisTarget,
  context: DriverContext,
  options: RedisConnectionOptions & { readonly migrate: boolean },
): Promise<OpenNamespace> {
  const { namespace, ports, observer } = context
  const isOnly = (...names: string[]) => ports?.every((port) => names.includes(port)) ?? false
  const use = {
    mayEvict: isOnly('cache'),
    mayForget: isOnly('cache', 'rates', 'registry'),
    isThorough: false,
  }
  return withServers(client, options, async (plain, primaries) => {
    for (const { facts } of primaries) {
      const fault = serverFault(facts, use.mayEvict)
      if (fault) throw fault
    }
    const slots = plain.isCluster ? slotFindings(namespace, keyPrefix) : []
    const placement = await placementOf(plain, namespace, keyPrefix)
    const connection = withKeyPrefix(plain, placement.keyPrefix)
    const settings = storedSettings(connection)
    const mark = (): Promise<void> => markNamespace(connection, namespace, placement)
    const health = healthCheck(connection, context, () => mark().then(settings.restore))
    const own = redisTarget(context, connection)
    let moveMark: string | undefined
    if (ports?.length !== 0) {
      const [findings, moved] = await Promise.all([
        findingsOf(primaries, use, namespace, placement.keyPrefix),
        connection.command('GET', connection.keyPrefix + moveMarkKey(namespace)),
        mark(),
      ])
      moveMark = typeof moved === 'string' ? moved : undefined
      const placed = placementFindings(placement, namespace, keyPrefix)
      reportFindings(observer, 'redis', [...findings, ...slots, ...placed])
      await runMigrations(own, context, options.migrate)
      // A server that evicts keys may delete the probe key, and a cache has nothing to restore.
      await health.start({ reportsLoss: !use.mayEvict })
    } else if (placement.state !== 'moving') await mark()
    return {
      connection,
      settings,
      moveMark,
      // Release 0.2 can use a cluster with one primary through a single-server client, but reads only unsharded data.
      spreads: isClusterClient(client) || primaries.length > 1,
      migrations: withPrefixMove(own, plain, { namespace, keyPrefix }),
      close() {
        health.stop()
        plain.close()
      },
    }
  })
}

/** Collects the findings for `holdfast doctor`. It changes nothing on the servers. */
export function examineNamespace(
  { client, keyPrefix }: RedisTarget,
  { runtime, namespace }: ExamineContext,
): Promise<readonly ServerFinding[]> {
  const use = { mayEvict: false, mayForget: false, isThorough: true }
  return withServers(client, { timers: runtime.timers }, async (plain, primaries) => {
    const refusal = (setting: string, error: unknown): ServerFinding => {
      const breaks = 'the driver does not start'
      return { setting, found: 'refused', severity: 'error', breaks, change: errorMessage(error) }
    }
    const findings: ServerFinding[] = []
    try {
      if (plain.isCluster) findings.push(...slotFindings(namespace, keyPrefix))
      const placement = await placementOf(plain, namespace, keyPrefix)
      findings.push(...(await findingsOf(primaries, use, namespace, placement.keyPrefix)))
      findings.push(...placementFindings(placement, namespace, keyPrefix))
      const fault = await storedFormatFault(withKeyPrefix(plain, placement.keyPrefix), namespace)
      if (fault) findings.push(refusal('the stored format', fault))
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      if (findings.length === 0) {
        findings.push(...primaries.flatMap(({ facts }) => serverFindings(facts, use)))
      }
      findings.push(refusal(`access to the namespace "${namespace}"`, error))
    }
    plain.close()
    return findings
  })
}

/** Lists namespaces by scanning for format markers. If `wanted` exists, it returns only that one, without a scan. */
export function storedNamespaces(
  { client, keyPrefix }: RedisTarget,
  { runtime, wanted }: Pick<ExamineContext, 'runtime'> & { readonly wanted?: string | undefined },
): Promise<readonly string[]> {
  return withServers(client, { timers: runtime.timers }, async (plain) => {
    const found = new Set<string>()
    if (wanted && (await plain.command('EXISTS', keyPrefix + markKeys(wanted)[0])))
      found.add(wanted)
    const head = `${keyPrefix}{holdfast:format:`
    for (const server of found.size > 0 ? [] : await plain.primaries()) {
      let cursor = '0'
      do {
        const answer = await server.command(
          'SCAN',
          cursor,
          'MATCH',
          `${literal(head)}*}`,
          'COUNT',
          5_000,
        )
        const [next, keys] = answer as [string, string[]]
        for (const key of keys) found.add(namespaceOfScope(key.slice(head.length)) ?? key)
        cursor = next
      } while (cursor !== '0')
    }
    plain.close()
    return [...found]
  })
}
