/**
 * Opens a namespace on Redis. It detects whether the server is part of a cluster, checks the servers, and decides which key
 * prefix applies.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import {
  type ExamineContext,
  reportFindings,
  type ServerFinding,
} from '../../../core/ports/data/server-findings.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import { type MigrationTarget, runMigrations } from '../../../core/runtime/migrations/migrator.ts'
import { namespaceOfScope } from '../../shared/connection/namespaces.ts'
import {
  createRedisConnection,
  type RedisClient,
  type RedisConnection,
  type RedisConnectionOptions,
} from '../client.ts'
import { type ClusterEntry, isClusterClient, type RedisClusterClient } from '../cluster/clients.ts'
import { createClusterConnection } from '../cluster/connection.ts'
import { hashTagOf } from '../cluster/slots.ts'
import { createMigrationTarget } from '../server/migrations.ts'
import { permissionFindings } from '../server/permissions.ts'
import {
  findServerError,
  readFacts,
  type ServerFacts,
  type ServerUse,
  serverFindings,
} from '../server/preflight.ts'
import { createHealthCheck } from './health-check.ts'
import {
  markerKeys,
  markNamespace,
  moveMarkerKey,
  placementFindings,
  readFormatError,
  readPlacement,
  withKeyPrefix,
} from './markers.ts'
import { checkPersistence } from './persistence.ts'
import { escapeGlob, withPrefixMove } from './prefix-move.ts'
import { createStoredSettings, type StoredSettings } from './settings.ts'

export interface RedisTarget {
  readonly client: RedisClient | RedisClusterClient
  readonly keyPrefix: string
}

export interface OpenNamespace {
  /** A connection that adds the effective key prefix. */
  readonly connection: RedisConnection
  /** The same connection, for keys that other programs name. */
  readonly unprefixed: RedisConnection
  readonly settings: StoredSettings
  /** Whether new topics and record spaces are sharded across slots. */
  readonly spreads: boolean
  readonly migrations: MigrationTarget
  readonly moveMark: string | undefined
  /** See `persistence.ts`. */
  readonly refusesWork: boolean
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
    ? createClusterConnection(client, options)
    : createRedisConnection(client, options)
  const readPrimaries = async (): Promise<readonly Primary[]> => {
    const servers = await connection.primaries()
    return Promise.all(servers.map(async (server) => ({ server, facts: await readFacts(server) })))
  }
  try {
    let primaries = await readPrimaries()
    if (!connection.isCluster && primaries[0]?.facts.get('cluster_enabled') === '1') {
      connection.close()
      connection = createClusterConnection(client as ClusterEntry, options)
      primaries = await readPrimaries()
    }
    return await work(connection, primaries)
  } catch (error) {
    connection.close()
    throw error
  }
}

async function collectFindings(
  primaries: readonly Primary[],
  use: ServerUse,
  namespace: string,
  keyPrefix: string,
): Promise<readonly ServerFinding[]> {
  const perServer = primaries.map(async ({ server, facts }) => {
    const permissions = await permissionFindings(server, namespace, keyPrefix)
    const findings = [...serverFindings(facts, use), ...permissions]
    const { address } = server
    return address === undefined
      ? findings
      : findings.map((finding) => ({ ...finding, server: address }))
  })
  return (await Promise.all(perServer)).flat()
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
  options: RedisConnectionOptions & {
    readonly migrate: boolean
    readonly acceptDataLoss?: boolean
  },
): Promise<OpenNamespace> {
  const { namespace, ports, observer } = context
  const usesOnly = (...names: string[]) => ports?.every((port) => names.includes(port)) ?? false
  const use = {
    mayEvict: usesOnly('cache'),
    mayForget: options.acceptDataLoss || usesOnly('cache', 'rates', 'registry'),
    isThorough: false,
  }
  return withServers(client, options, async (unprefixed, primaries) => {
    // An unusable server is refused before anything is written.
    for (const { facts } of primaries) {
      const error = findServerError(facts, use.mayEvict)
      if (error) throw error
    }
    const slots = unprefixed.isCluster ? slotFindings(namespace, keyPrefix) : []
    const placement = await readPlacement(unprefixed, namespace, keyPrefix)
    const connection = withKeyPrefix(unprefixed, placement.keyPrefix)
    const settings = createStoredSettings(connection)
    const writeMarkers = (): Promise<void> => markNamespace(connection, namespace, placement)
    // If the server loses its data while the process runs, the markers and the settings are written again.
    const health = createHealthCheck(connection, context, () =>
      writeMarkers().then(settings.restore),
    )
    const migrationTarget = createMigrationTarget(context, connection)

    let moveMark: string | undefined
    let refusesWork = false
    // A node requests ports. A tool that only wants `migrations` requests none, and decides for itself when to run them.
    if (ports?.length !== 0) {
      const [findings, storedMarker] = await Promise.all([
        collectFindings(primaries, use, namespace, placement.keyPrefix),
        connection.command('GET', connection.keyPrefix + moveMarkerKey(namespace)),
        writeMarkers(),
      ])
      moveMark = typeof storedMarker === 'string' ? storedMarker : undefined
      const prefixFindings = placementFindings(placement, namespace, keyPrefix)
      reportFindings(observer, 'redis', [...findings, ...slots, ...prefixFindings])
      await runMigrations(migrationTarget, context, options.migrate)
      if (context.production && !use.mayForget) {
        const allFacts = primaries.map(({ facts }) => facts)
        refusesWork = !(await checkPersistence(connection, namespace, allFacts))
      }
      // A server that evicts keys may delete the probe key, and a cache has nothing to restore.
      await health.start({ reportsLoss: !use.mayEvict })
    } else if (placement.state !== 'moving') await writeMarkers()
    return {
      connection,
      unprefixed,
      settings,
      moveMark,
      refusesWork,
      // A cluster with one primary can be used through a single-server client, and its data is then not sharded.
      spreads: isClusterClient(client) || primaries.length > 1,
      migrations: withPrefixMove(migrationTarget, unprefixed, { namespace, keyPrefix }),
      close() {
        health.stop()
        unprefixed.close()
      },
    }
  })
}

/** Collects the findings for `holdfast doctor`. It changes nothing on the servers. */
export function diagnoseNamespace(
  { client, keyPrefix }: RedisTarget,
  { runtime, namespace }: ExamineContext,
): Promise<readonly ServerFinding[]> {
  const use = { mayEvict: false, mayForget: false, isThorough: true }
  return withServers(client, { timers: runtime.timers }, async (unprefixed, primaries) => {
    const toFinding = (setting: string, error: unknown): ServerFinding => {
      const breaks = 'the driver does not start'
      return { setting, found: 'refused', severity: 'error', breaks, change: errorMessage(error) }
    }
    const findings: ServerFinding[] = []
    try {
      if (unprefixed.isCluster) findings.push(...slotFindings(namespace, keyPrefix))
      const placement = await readPlacement(unprefixed, namespace, keyPrefix)
      findings.push(...(await collectFindings(primaries, use, namespace, placement.keyPrefix)))
      findings.push(...placementFindings(placement, namespace, keyPrefix))
      const error = await readFormatError(withKeyPrefix(unprefixed, placement.keyPrefix), namespace)
      if (error) findings.push(toFinding('the stored format', error))
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      if (findings.length === 0) {
        findings.push(...primaries.flatMap(({ facts }) => serverFindings(facts, use)))
      }
      findings.push(toFinding(`access to the namespace "${namespace}"`, error))
    }
    unprefixed.close()
    return findings
  })
}

/** Lists namespaces by scanning for format markers. If `wanted` exists, it returns only that one, without a scan. */
export function listNamespaces(
  { client, keyPrefix }: RedisTarget,
  { runtime, wanted }: Pick<ExamineContext, 'runtime'> & { readonly wanted?: string | undefined },
): Promise<readonly string[]> {
  return withServers(client, { timers: runtime.timers }, async (unprefixed) => {
    const namespaces = new Set<string>()
    if (wanted && (await unprefixed.command('EXISTS', keyPrefix + markerKeys(wanted)[0])))
      namespaces.add(wanted)
    const prefix = `${keyPrefix}{holdfast:format:`
    for (const server of namespaces.size > 0 ? [] : await unprefixed.primaries()) {
      let cursor = '0'
      do {
        const reply = await server.command(
          'SCAN',
          cursor,
          'MATCH',
          `${escapeGlob(prefix)}*}`,
          'COUNT',
          5_000,
        )
        const [next, keys] = reply as [string, string[]]
        for (const key of keys) namespaces.add(namespaceOfScope(key.slice(prefix.length)) ?? key)
        cursor = next
      } while (cursor !== '0')
    }
    unprefixed.close()
    return [...namespaces]
  })
}
